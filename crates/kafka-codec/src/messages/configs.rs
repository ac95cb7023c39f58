//! Settings of topics, brokers and clients.

use crate::ErrorCode;

requests! {
    /// Asks for the settings of topics, brokers and groups.
    DescribeConfigsRequest {
        resources: Vec<DescribeConfigsResource>,
        include_synonyms: bool,
        include_documentation: bool [3..],
    }
    DescribeConfigsResource {
        /// 2: topic; 4: broker; 8: a broker's loggers; 16: client metrics; 32: group.
        resource_type: i8,
        resource_name: String,
        configuration_keys: Option<Vec<String>>,
    }
}

responses! {
    DescribeConfigsResponse {
        throttle_time_ms: i32,
        results: Vec<DescribeConfigsResult>,
    }
    DescribeConfigsResult {
        error_code: ErrorCode,
        error_message: Option<String>,
        resource_type: i8,
        resource_name: String,
        configs: Vec<DescribeConfigsResourceResult>,
    }
    DescribeConfigsResourceResult {
        name: String,
        value: Option<String>,
        read_only: bool,
        /// 1: topic; 2: broker; 3: all brokers; 4: the broker's file; 5: default.
        config_source: i8 = -1,
        is_sensitive: bool,
        synonyms: Vec<DescribeConfigsSynonym>,
        config_type: i8 [3.., ignorable],
        documentation: Option<String> [3.., ignorable],
    }
    DescribeConfigsSynonym {
        name: String,
        value: Option<String>,
        source: i8,
    }
}

requests! {
    /// Replaces all settings of a resource: what is not named gets its default.
    AlterConfigsRequest {
        resources: Vec<AlterConfigsResource>,
        validate_only: bool,
    }
    AlterConfigsResource {
        resource_type: i8,
        resource_name: String,
        configs: Vec<AlterableConfig>,
    }
    AlterableConfig {
        name: String,
        value: Option<String>,
    }
}

responses! {
    AlterConfigsResponse {
        throttle_time_ms: i32,
        responses: Vec<AlterConfigsResourceResponse>,
    }
    AlterConfigsResourceResponse {
        error_code: ErrorCode,
        error_message: Option<String>,
        resource_type: i8,
        resource_name: String,
    }
}

requests! {
    /// Changes single settings.
    IncrementalAlterConfigsRequest {
        resources: Vec<IncrementalAlterConfigsResource>,
        validate_only: bool,
    }
    IncrementalAlterConfigsResource {
        resource_type: i8,
        resource_name: String,
        configs: Vec<IncrementallyAlterableConfig>,
    }
    IncrementallyAlterableConfig {
        name: String,
        /// 0: set; 1: delete; 2: append to a list; 3: take out of a list.
        config_operation: i8,
        value: Option<String>,
    }
}

responses! {
    IncrementalAlterConfigsResponse {
        throttle_time_ms: i32,
        responses: Vec<AlterConfigsResourceResponse>,
    }
}

requests! {
    /// Asks which resources have settings of their own.
    ListConfigResourcesRequest {
        resource_types: Vec<i8> [1..],
    }
}

responses! {
    ListConfigResourcesResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        config_resources: Vec<ConfigResource>,
    }
    ConfigResource {
        resource_name: String,
        resource_type: i8 [1.., ignorable] = 16,
    }
}

requests! {
    /// Asks for the quotas of users, client ids and addresses.
    DescribeClientQuotasRequest {
        components: Vec<QuotaFilterComponent>,
        strict: bool,
    }
    QuotaFilterComponent {
        entity_type: String,
        match_type: i8,
        r#match: Option<String>,
    }
}

responses! {
    DescribeClientQuotasResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        entries: Option<Vec<DescribedQuotaEntry>>,
    }
    DescribedQuotaEntry {
        entity: Vec<DescribedQuotaEntity>,
        values: Vec<DescribedQuotaValue>,
    }
    DescribedQuotaEntity {
        entity_type: String,
        entity_name: Option<String>,
    }
    DescribedQuotaValue {
        key: String,
        value: f64,
    }
}

requests! {
    /// Changes quotas.
    AlterClientQuotasRequest {
        entries: Vec<AlterQuotaEntry>,
        validate_only: bool,
    }
    AlterQuotaEntry {
        entity: Vec<AlterQuotaEntity>,
        ops: Vec<AlterQuotaOperation>,
    }
    AlterQuotaEntity {
        entity_type: String,
        entity_name: Option<String>,
    }
    AlterQuotaOperation {
        key: String,
        value: f64,
        remove: bool,
    }
}

responses! {
    AlterClientQuotasResponse {
        throttle_time_ms: i32,
        entries: Vec<AlteredQuotaEntry>,
    }
    AlteredQuotaEntry {
        error_code: ErrorCode,
        error_message: Option<String>,
        entity: Vec<AlteredQuotaEntity>,
    }
    AlteredQuotaEntity {
        entity_type: String,
        entity_name: Option<String>,
    }
}
