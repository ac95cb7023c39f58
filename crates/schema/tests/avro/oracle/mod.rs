//! Replays what Java's Avro said about generated schemas. `generate` makes the file, and
//! `Oracle.java` describes its columns.

use highwater_schema::{Format, Import, InvalidSchema, Schema};

fn for_each_line(check: impl Fn([&str; 9]) -> Result<(), String>) {
    let lines = match std::env::var("AVRO_PAIRS") {
        Ok(path) => std::fs::read_to_string(path).unwrap(),
        Err(_) => include_str!("pairs.tsv").to_owned(),
    };
    assert!(lines.lines().count() >= 300);
    let failure = |line: &str| {
        let columns: Vec<_> = line.split('\t').collect();
        let why = check(columns.clone().try_into().unwrap()).err()?;
        Some(format!("{why}\n{}\n", columns[..3].join("\n")))
    };
    let mut failures: Vec<_> = lines.lines().filter_map(failure).collect();
    failures.sort_by_key(String::len);
    let (count, shortest) = (failures.len(), &failures[..failures.len().min(5)]);
    assert!(count == 0, "{count} failed:\n{}", shortest.join("\n"));
}

fn parse(imported: &str, text: &str) -> Result<Schema, InvalidSchema> {
    let import = (!imported.is_empty()).then_some(Import {
        name: "import",
        text: imported,
    });
    Schema::parse(Format::Avro, text, import.as_slice())
}

fn is_about_a_default(problem: &str) -> bool {
    problem.contains("does not fit its type")
}

fn same<T: PartialEq + std::fmt::Debug>(ours: T, expected: T) -> Result<(), String> {
    if ours == expected {
        return Ok(());
    }
    Err(format!("    ours: {ours:?}\nexpected: {expected:?}"))
}

#[test]
fn schemas_are_accepted_and_printed_as_by_java() {
    for_each_line(|[imported, first, second, first_text, second_text, ..]| {
        for (text, expected) in [(first, first_text), (second, second_text)] {
            match parse(imported, text) {
                Ok(schema) if expected.is_empty() => same(schema.violations().is_empty(), false)?,
                Ok(schema) => {
                    // Java was told to validate names, and not the defaults of fields.
                    let mut violations = schema.violations();
                    violations.retain(|it| !is_about_a_default(it));
                    same(violations, Vec::new())?;
                    same(&*schema.text(), expected)?;
                }
                Err(error) => same("", expected).map_err(|why| format!("{error}\n{why}"))?,
            }
        }
        Ok(())
    });
}

#[test]
fn printed_texts_are_printed_the_same_again() {
    for_each_line(|[imported, first, second, ..]| {
        for schema in [first, second]
            .iter()
            .flat_map(|text| parse(imported, text))
        {
            let (text, normalized) = (schema.text(), schema.normalized_text());
            let again = |text| parse(imported, text).map_err(|error| error.to_string());
            same(&again(&text)?.text(), &text)?;
            same(&again(&text)?.normalized_text(), &normalized)?;
            same(&again(&normalized)?.normalized_text(), &normalized)?;
        }
        Ok(())
    });
}

#[test]
fn verdicts_are_those_of_java() {
    for_each_line(|[imported, first, second, _, _, backward, forward, ..]| {
        for (reader, writer, verdict) in [(second, first, backward), (first, second, forward)] {
            if let Ok(reads) = verdict.parse() {
                let [reader, writer] = [reader, writer].map(|text| parse(imported, text).unwrap());
                let mut problems = reader.problems_reading(&writer);
                // Java's verdict counts on any default, also on one that its readers fail with.
                if reads {
                    problems.retain(|it| !is_about_a_default(it));
                }
                same(problems.is_empty(), reads).map_err(|why| format!("{problems:?}\n{why}"))?;
            }
        }
        Ok(())
    });
}

#[test]
fn values_have_the_bytes_that_java_writes_and_survive_decoding() {
    for_each_line(|[imported, first, .., hex, json]| {
        if json.is_empty() {
            return Ok(());
        }
        let schema = parse(imported, first).unwrap();
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let data: Vec<_> = (0..hex.len()).step_by(2).map(byte).collect();
        let decoded = schema
            .decode(&[], &data)
            .map_err(|error| error.to_string())?;
        for json in [json, &decoded] {
            let mut ours = Vec::new();
            let result = schema.encode(&[], &serde_json::from_str(json).unwrap(), &mut ours);
            same(result.map(|()| &ours), Ok(&data)).map_err(|why| format!("{json}\n{why}"))?;
        }
        Ok(())
    });
}
