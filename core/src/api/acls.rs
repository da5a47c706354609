//! The messages for ACLs: DescribeAcls, CreateAcls and DeleteAcls, and the codes in them.

use crate::error_code::ErrorCode;
use crate::schema;

/// The name of the one resource of type [`AclResourceType::Cluster`].
pub const CLUSTER_RESOURCE: &str = "kafka-cluster";
/// In a filter, the code that matches every resource type, pattern type, operation or permission.
pub const ACL_ANY: i8 = 1;
/// In a filter, the pattern type that matches every ACL that applies to the named resource.
pub const ACL_MATCH: i8 = 2;

macro_rules! codes {
    ($($(#[$doc:meta])* $type:ident { $($name:ident = $code:literal, $text:literal;)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $type {
            $(#[doc = concat!("`", $text, "`.")] $name = $code,)*
        }

        impl $type {
            /// All values, in ascending order of their codes.
            pub const VALUES: &'static [$type] = &[$($type::$name),*];

            /// Returns Kafka's code.
            pub fn code(self) -> i8 {
                self as i8
            }

            /// Returns the value that has this code.
            pub fn from_code(code: i8) -> Option<$type> {
                Self::VALUES.iter().copied().find(|it| it.code() == code)
            }

            /// Returns Kafka's name.
            pub fn name(self) -> &'static str {
                match self {
                    $($type::$name => $text,)*
                }
            }
        }
    )*};
}

codes! {
    /// The type of an ACL's resource. Seedlog stores ACLs on delegation tokens and users, but no request needs them.
    AclResourceType {
        Topic = 2, "TOPIC";
        Group = 3, "GROUP";
        Cluster = 4, "CLUSTER";
        TransactionalId = 5, "TRANSACTIONAL_ID";
        DelegationToken = 6, "DELEGATION_TOKEN";
        User = 7, "USER";
    }

    /// The way in which an ACL matches resource names. The literal name `*` matches all.
    AclPatternType {
        Literal = 3, "LITERAL";
        Prefixed = 4, "PREFIXED";
    }

    /// The operation that an ACL allows or denies.
    AclOperation {
        All = 2, "ALL";
        Read = 3, "READ";
        Write = 4, "WRITE";
        Create = 5, "CREATE";
        Delete = 6, "DELETE";
        Alter = 7, "ALTER";
        Describe = 8, "DESCRIBE";
        ClusterAction = 9, "CLUSTER_ACTION";
        DescribeConfigs = 10, "DESCRIBE_CONFIGS";
        AlterConfigs = 11, "ALTER_CONFIGS";
        IdempotentWrite = 12, "IDEMPOTENT_WRITE";
        CreateTokens = 13, "CREATE_TOKENS";
        DescribeTokens = 14, "DESCRIBE_TOKENS";
        TwoPhaseCommit = 15, "TWO_PHASE_COMMIT";
    }

    /// Whether an ACL allows or denies. A denial wins.
    AclPermission {
        Deny = 2, "DENY";
        Allow = 3, "ALLOW";
    }
}

schema! {
    /// One ACL. It is also a record of the metadata log.
    #[derive(PartialOrd, Ord)]
    pub struct AclBinding {
        /// The code of an [`AclResourceType`].
        resource_type: i8;
        /// The resource's name, its prefix, or `*`.
        resource_name: String;
        /// The code of an [`AclPatternType`].
        pattern_type: i8, kafka("resource_pattern_type");
        /// The principal, such as `User:alice`, or `User:*` for all users.
        principal: String;
        /// An IP address, a CIDR range, or `*`.
        host: String;
        /// The code of an [`AclOperation`].
        operation: i8;
        /// The code of an [`AclPermission`].
        permission_type: i8;
    }

    /// Selects ACLs. Null and [`ACL_ANY`] match everything, and so does the default.
    pub struct AclFilter {
        /// See [`AclBinding::resource_type`].
        resource_type: i8 = ACL_ANY, kafka("resource_type_filter");
        /// See [`AclBinding::resource_name`].
        resource_name: Option<String>, kafka("resource_name_filter");
        /// See [`AclBinding::pattern_type`], or [`ACL_MATCH`].
        pattern_type: i8 = ACL_ANY, kafka("pattern_type_filter");
        /// See [`AclBinding::principal`].
        principal: Option<String>, kafka("principal_filter");
        /// See [`AclBinding::host`].
        host: Option<String>, kafka("host_filter");
        /// See [`AclBinding::operation`].
        operation: i8 = ACL_ANY;
        /// See [`AclBinding::permission_type`].
        permission_type: i8 = ACL_ANY;
    }
}

impl AclFilter {
    /// Whether every code is a known one.
    pub fn is_valid(&self) -> bool {
        let is_any = |code| code == ACL_ANY;
        (is_any(self.resource_type) || AclResourceType::from_code(self.resource_type).is_some())
            && (ACL_ANY..=AclPatternType::Prefixed.code()).contains(&self.pattern_type)
            && (is_any(self.operation) || AclOperation::from_code(self.operation).is_some())
            && (ACL_ANY..=AclPermission::Allow.code()).contains(&self.permission_type)
    }

    /// Whether the filter selects this ACL (`AclBindingFilter.java`).
    pub fn matches(&self, acl: &AclBinding) -> bool {
        let code = |wanted: i8, code: i8| wanted == ACL_ANY || wanted == code;
        let text =
            |wanted: &Option<String>, text: &str| wanted.as_ref().is_none_or(|it| it == text);
        let is_named = match (self.pattern_type, &self.resource_name) {
            (ACL_MATCH, None) => true,
            (ACL_MATCH, Some(name)) if acl.pattern_type == AclPatternType::Prefixed.code() => {
                name.starts_with(&acl.resource_name)
            }
            (ACL_MATCH, Some(name)) => acl.resource_name == *name || acl.resource_name == "*",
            (wanted, name) => code(wanted, acl.pattern_type) && text(name, &acl.resource_name),
        };
        is_named
            && code(self.resource_type, acl.resource_type)
            && text(&self.principal, &acl.principal)
            && text(&self.host, &acl.host)
            && code(self.operation, acl.operation)
            && code(self.permission_type, acl.permission_type)
    }
}

schema! {
    /// The DescribeAcls request.
    pub struct DescribeAclsRequest {
        /// The filter that selects the ACLs to describe.
        filter: AclFilter {
            resource_type: i8, kafka("resource_type_filter");
            resource_name: Option<String>, kafka("resource_name_filter");
            pattern_type: i8, kafka("pattern_type_filter");
            principal: Option<String>, kafka("principal_filter");
            host: Option<String>, kafka("host_filter");
            operation: i8;
            permission_type: i8;
        }
    }

    /// The response to DescribeAcls.
    pub struct DescribeAclsResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The matching ACLs, by resource.
        resources: Vec<GuardedResource>;
    }

    /// The ACLs of one resource pattern.
    pub struct GuardedResource {
        /// See [`AclBinding::resource_type`].
        resource_type: i8;
        /// See [`AclBinding::resource_name`].
        resource_name: String;
        /// See [`AclBinding::pattern_type`].
        pattern_type: i8;
        /// The ACLs.
        acls: Vec<Acl>;
    }

    /// An ACL without its resource.
    pub struct Acl {
        /// See [`AclBinding::principal`].
        principal: String;
        /// See [`AclBinding::host`].
        host: String;
        /// See [`AclBinding::operation`].
        operation: i8;
        /// See [`AclBinding::permission_type`].
        permission_type: i8;
    }
}

impl DescribeAclsResponse {
    /// Returns the response's ACLs as a flat list.
    pub fn bindings(&self) -> impl Iterator<Item = AclBinding> + '_ {
        self.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| AclBinding {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                pattern_type: resource.pattern_type,
                principal: acl.principal.clone(),
                host: acl.host.clone(),
                operation: acl.operation,
                permission_type: acl.permission_type,
            })
        })
    }
}

schema! {
    /// The CreateAcls request.
    pub struct CreateAclsRequest {
        /// The ACLs to create. Creating an existing ACL is not an error.
        creations: Vec<AclBinding>;
    }

    /// The response to CreateAcls.
    pub struct CreateAclsResponse {
        unused throttle_time_ms: i32;
        /// The outcomes, in the order of the request.
        results: Vec<AclCreated>;
    }

    /// The outcome for one ACL.
    pub struct AclCreated {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}

schema! {
    /// The DeleteAcls request.
    pub struct DeleteAclsRequest {
        /// The filters. The broker deletes every ACL that matches any of them.
        filters: Vec<AclFilter>;
    }

    /// The response to DeleteAcls.
    pub struct DeleteAclsResponse {
        unused throttle_time_ms: i32;
        /// The outcomes, in the order of the request.
        results: Vec<AclsDeleted>, kafka("filter_results");
    }

    /// The outcome for one filter.
    pub struct AclsDeleted {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The ACLs that the filter matched.
        matching: Vec<AclDeleted>, kafka("matching_acls");
    }

    /// The outcome for one matching ACL.
    pub struct AclDeleted {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The ACL.
        acl: AclBinding {
            resource_type: i8;
            resource_name: String;
            pattern_type: i8;
            principal: String;
            host: String;
            operation: i8;
            permission_type: i8;
        }
    }
}
