//! ApiVersions: which requests the broker answers.

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use highwater_proto::SortIndirect as _;

use super::call::Call;
use super::dispatch::SERVED;

/// The first version in which clients name their software.
const NAMES_SOFTWARE: i16 = 3;
/// Kafka's features, each with its lowest level and the one in force. Clients choose their
/// transaction protocol by the last (KIP-890). The others tell tools of KIP-848, of Kafka 4.0, and
/// of share groups with dead letters (KIP-1191).
const FEATURES: [(&str, i16, i16); 4] = [
    ("group.version", 1, 1),
    ("metadata.version", 25, 25),
    ("share.version", 1, 2),
    ("transaction.version", 1, 2),
];

pub(super) async fn list(call: &Call, request: ApiVersionsRequest) -> ApiVersionsResponse {
    let software = [
        request.client_software_name,
        request.client_software_version,
    ];
    if call.version >= NAMES_SOFTWARE && !software.iter().all(|word| is_valid(word)) {
        return response(ErrorCode::InvalidRequest);
    }
    response(ErrorCode::None)
}

/// The versions are listed beside an error too: clients choose their next request by them.
pub(super) fn response(error_code: ErrorCode) -> ApiVersionsResponse {
    let mut api_keys = ApiVersion::advertised(SERVED.iter().copied());
    api_keys.sort_indirect_by_key(|api| api.api_key);
    ApiVersionsResponse {
        error_code,
        api_keys,
        // Clients that use version 3 fail on a minimum of 0.
        supported_features: Vec::from(FEATURES.map(|(name, min_version, max_version)| {
            SupportedFeatureKey {
                name: name.to_owned(),
                min_version,
                max_version,
            }
        })),
        finalized_features_epoch: 1,
        finalized_features: Vec::from(FEATURES.map(|(name, _, level)| FinalizedFeatureKey {
            name: name.to_owned(),
            min_version_level: level,
            max_version_level: level,
        })),
        ..Default::default()
    }
}

/// The rule of KIP-511: letters and digits, with `.` and `-` between them.
fn is_valid(word: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    word.starts_with(is_plain)
        && word.ends_with(is_plain)
        && word.chars().all(|c| is_plain(c) || c == '.' || c == '-')
}
