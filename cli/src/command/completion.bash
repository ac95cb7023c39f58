# Bash cuts words at `:`, `=` and `@`. This joins them again before the program is asked.
_highwater() {
    local rest=$COMP_LINE joined=() current=0 index word
    for index in "${!COMP_WORDS[@]}"; do
        word=${COMP_WORDS[index]}
        if ((index > 0)) && [[ $rest != [[:space:]]* ]]; then
            joined[${#joined[@]} - 1]+=$word
        else
            joined+=("$word")
        fi
        rest=${rest#*"$word"}
        ((index == COMP_CWORD)) && current=$((${#joined[@]} - 1))
    done
    # Bash replaces only what follows the last cut of the current word.
    local kept=${COMP_LINE:0:COMP_POINT}
    kept=${kept%"$2"}
    kept=${kept##*[[:space:]]}
    [[ $kept == *[:=] ]] || kept=
    local COMP_WORDS=("${joined[@]}") COMP_CWORD=$current
    _clap_complete_highwater "$1" "$kept$2"
    COMPREPLY=("${COMPREPLY[@]#"$kept"}")
}
complete -o nospace -o bashdefault -o nosort -F _highwater highwater 2> /dev/null ||
    complete -o nospace -o bashdefault -F _highwater highwater
