//! The connections of each listener, and the certificate's expiry.

use highwater_net::metrics::Catalog;
use highwater_net::tls::Tls;
use prometheus::{IntCounterVec, IntGaugeVec};

use super::{Sources, follow, level};

#[derive(Debug)]
pub(super) struct ConnectionLevels {
    connections: IntGaugeVec,
    connection_limit: IntGaugeVec,
    connections_refused: IntCounterVec,
    /// Without labels, and absent without TLS.
    certificate_end: IntGaugeVec,
}

impl ConnectionLevels {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Connections");
        Self {
            connections: catalog.gauges(
                "highwater_connections",
                "Connections that are open",
                &["listener"],
            ),
            connection_limit: catalog.gauges(
                "highwater_connection_limit",
                "Maximum number of open connections on the listener",
                &["listener"],
            ),
            connections_refused: catalog.counters(
                "highwater_connections_refused_total",
                "Connections that were closed immediately because the listener had reached its \
                 connection limit",
                &["listener"],
            ),
            certificate_end: catalog.gauges(
                "highwater_tls_certificate_expires_seconds",
                "When this broker's TLS certificate expires, in seconds since the Unix epoch. \
                 Absent without TLS",
                &[],
            ),
        }
    }

    pub(super) fn read(&self, sources: &Sources) {
        for (listener, connections) in &sources.connections {
            let labels = &[listener.as_str()];
            let open = level(connections.open());
            self.connections.with_label_values(labels).set(open);
            let limit = level(connections.limit());
            self.connection_limit.with_label_values(labels).set(limit);
            let refused = self.connections_refused.with_label_values(labels);
            follow(&refused, connections.refused());
        }
        if let Some(end) = sources.tls.as_ref().and_then(Tls::certificate_end) {
            let certificate_end = self.certificate_end.with_label_values::<&str>(&[]);
            certificate_end.set(level(end));
        }
    }
}
