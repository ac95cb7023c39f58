# Makes a manual page of what `--help` prints. The variables `command` and `version` name it.

# Keeps roff from interpreting the text.
function literal(text) {
    sub(/^ +/, "", text)
    gsub(/\\/, "\\e", text)
    gsub(/-/, "\\-", text)
    return "\\&" text
}

NR == 1 {
    page = command
    gsub(/ /, "-", page)
    printf ".TH %s 1 \"\" \"highwater-broker %s\"\n.SH NAME\n%s \\- ", page, version, page
}

# The first paragraph is the summary, and those up to the usage are the description.
!section && NF == 0 { section = "description"; next }
!section { print substr(literal($0), 3); next }
sub(/^Usage: /, "") { section = "usage"; print ".SH SYNOPSIS" }
section == "description" && !described++ { print ".SH DESCRIPTION" }
/^[A-Z][A-Za-z ]*:$/ { section = toupper(substr($0, 1, length - 1)); print ".SH " section; next }

NF == 0 { is_paragraph = 1; next }
section == "usage" { print literal($0) "\n.br"; next }

# A command or an option, whose text may begin on the same line.
/^(  [^ ]|      --)/ {
    sub(/^ +/, "")
    gap = index($0 "  ", "  ")
    print ".TP\n\\fB" literal(substr($0, 1, gap - 1)) "\\fR"
    if (section == "COMMANDS" && $1 != "help") related = related " " page "-" $1
    $0 = substr($0, gap)
    is_paragraph = 0
}
NF > 0 {
    if (is_paragraph) print (/^ / ? ".IP" : ".PP")
    is_paragraph = 0
    print literal($0)
}

END {
    print ".SH SEE ALSO"
    for (i = 1; i <= split(related, pages); i++) print ".BR " pages[i] " (1),"
    print ".BR " (page == "highwater-broker" ? "highwater" : "highwater-broker") " (1)"
}
