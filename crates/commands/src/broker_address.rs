//! Where a broker is (`--brokers`): `HOST:PORT`, with IPv6 addresses in brackets.

/// The port of a broker for clients, unless it is configured otherwise.
const DEFAULT_PORT: u16 = 7410;

/// Addresses, each as `HOST:PORT`.
pub type Addresses = Vec<String>;

/// Reads at least one address. Spaces and a comma at the end do not matter, and ports are optional.
pub fn parse_list(text: &str) -> Result<Addresses, String> {
    let parse_one = |address: &str| {
        if address.contains([';', ' ']) {
            let parts: Vec<_> = text
                .split([';', ' ', ','])
                .filter(|part| !part.is_empty())
                .collect();
            return Err(format!("put commas between brokers: {}", parts.join(",")));
        }
        if let Ok(port) = address.strip_prefix(':').unwrap_or(address).parse::<u16>() {
            return Err(format!("the host is missing: 127.0.0.1:{port}"));
        }
        match address.contains(':') && !address.ends_with(']') {
            true => parse(address),
            false => parse(&format!("{address}:{DEFAULT_PORT}")),
        }
    };
    let list = text.trim().trim_end_matches(',');
    list.split(',').map(str::trim).map(parse_one).collect()
}

/// Validates an address, with specific messages for common mistakes. The host is resolved only when
/// connecting.
pub fn parse(text: &str) -> Result<String, String> {
    const FORM: &str = "use HOST:PORT, such as 127.0.0.1:7410";
    if let Some((scheme, rest)) = text.split_once("://") {
        let rest = rest.trim_end_matches('/');
        return Err(format!("leave out `{scheme}://`: {rest}"));
    }
    let Some((host, port)) = text.rsplit_once(':') else {
        return Err(match text {
            "" => FORM.into(),
            host => format!("the port is missing; {host}:7410?"),
        });
    };
    if host.contains(':') && !(host.starts_with('[') && host.ends_with(']')) {
        return Err(format!("put an IPv6 address in brackets: [{host}]:{port}"));
    }
    let is_host = !host.is_empty() && !host.contains(['/', ' ', '@', '?', '#']);
    match port.parse::<u16>() {
        Ok(1..) if is_host => Ok(text.into()),
        Ok(0) => Err("no broker can be reached at port 0".into()),
        Err(_) if is_host => Err(format!(
            "`{port}` is not a port: use a number from 1 to 65535"
        )),
        _ => Err(FORM.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_host_and_a_port() {
        for address in [
            "localhost:7410",
            "[::1]:7410",
            "127.0.0.1:1",
            "a-b.example:65535",
        ] {
            assert_eq!(parse(address), Ok(address.to_owned()));
        }
        for address in ["", ":7410", "a b:7410", "host/path:7410", "user@host:7410"] {
            assert_eq!(
                parse(address),
                Err("use HOST:PORT, such as 127.0.0.1:7410".into())
            );
        }
    }

    #[test]
    fn lists_are_read_as_people_write_them() {
        for (text, read) in [
            ("a:1, b:2 ", Ok("a:1,b:2")),
            ("a:1,", Ok("a:1")),
            ("localhost,[::1]", Ok("localhost:7410,[::1]:7410")),
            ("a:1;b:2", Err("put commas between brokers: a:1,b:2")),
            ("a:1 b:2", Err("put commas between brokers: a:1,b:2")),
            ("7410", Err("the host is missing: 127.0.0.1:7410")),
            ("", Err("use HOST:PORT, such as 127.0.0.1:7410")),
        ] {
            let list = parse_list(text).map(|list| list.join(","));
            assert_eq!(list.as_deref().map_err(String::as_str), read);
        }
    }

    #[test]
    fn usual_slips_are_named() {
        for (address, problem) in [
            ("localhost", "the port is missing; localhost:7410?"),
            (
                "http://localhost:7410/",
                "leave out `http://`: localhost:7410",
            ),
            ("::1:7410", "put an IPv6 address in brackets: [::1]:7410"),
            (
                "fe80::x:7410",
                "put an IPv6 address in brackets: [fe80::x]:7410",
            ),
            (
                "localhost:",
                "`` is not a port: use a number from 1 to 65535",
            ),
            (
                "localhost:99999",
                "`99999` is not a port: use a number from 1 to 65535",
            ),
            ("localhost:0", "no broker can be reached at port 0"),
        ] {
            assert_eq!(parse(address), Err(problem.into()));
        }
    }
}
