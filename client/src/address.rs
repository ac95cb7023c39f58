//! Mistakes in the address of a broker.

use crate::Error;

/// The port that brokers listen on unless configured otherwise.
const USUAL_PORT: u16 = 7410;

/// The addresses in a list that is separated by commas.
pub(crate) fn split(list: &str) -> Result<Vec<String>, Error> {
    let addresses = list.split(',').map(str::trim).filter(|one| !one.is_empty());
    let addresses: Vec<_> = addresses.map(str::to_owned).collect();
    if addresses.is_empty() {
        let problem = format!("none is given; write HOST:PORT, such as 127.0.0.1:{USUAL_PORT}");
        return Err(Error::config("address", problem));
    }
    Ok(addresses)
}

/// Refuses an address that is not `HOST:PORT`. This explains a failure to connect and does not
/// prevent the attempt: a proxy on HTTP's default port, or a connector, can serve other forms.
pub(crate) fn check(address: &str) -> Result<(), Error> {
    let host_and_port = address.rsplit_once(':').filter(|_| !address.ends_with(']'));
    let problem = match (address.split_once("://"), host_and_port) {
        (Some((scheme, _)), _) => {
            format!("is a URL; write HOST:PORT without `{scheme}://` (TLS is a separate setting)")
        }
        (_, None) => format!("has no port; the usual one is {USUAL_PORT}"),
        (_, Some(("", _))) => "has no host; this machine is 127.0.0.1".to_owned(),
        (_, Some((host, _))) if host.contains(':') && !host.starts_with('[') => {
            "is not HOST:PORT; separate addresses by commas, and put IPv6 in brackets".to_owned()
        }
        (_, Some((_, port))) if !matches!(port.parse::<u16>(), Ok(1..)) => {
            format!("has no port from 1 to 65535; the usual one is {USUAL_PORT}")
        }
        _ => return Ok(()),
    };
    Err(Error::config("address", format!("{address:?} {problem}")))
}
