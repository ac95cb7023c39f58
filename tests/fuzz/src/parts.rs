//! Inputs of several parts. A mark separates them, so that a fuzzer can change the length of each.

const MARK: &[u8] = b"\n~~\n";

/// The parts of an input; at least one.
pub(crate) fn split(mut input: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let Some(at) = find(input, MARK) {
        parts.push(&input[..at]);
        input = &input[at + MARK.len()..];
    }
    parts.push(input);
    parts
}

/// The first parts of an input; those that it lacks are empty.
pub(crate) fn first<const N: usize>(input: &[u8]) -> [&[u8]; N] {
    let parts = split(input);
    std::array::from_fn(|at| parts.get(at).copied().unwrap_or_default())
}

/// The input with these parts.
pub(crate) fn join(parts: impl IntoIterator<Item: AsRef<[u8]>>) -> Vec<u8> {
    let parts = parts.into_iter().map(|part| part.as_ref().to_vec());
    parts.collect::<Vec<_>>().join(MARK)
}

/// Where `mark` first stands in `bytes`.
pub(crate) fn find(bytes: &[u8], mark: &[u8]) -> Option<usize> {
    (0..bytes.len()).find(|at| bytes[*at] == mark[0] && bytes[*at..].starts_with(mark))
}
