//! The broker keys of tiered storage: Kafka's, and those of Aiven's plugin for the bucket.

use super::key::{Allowed, KeyDef, KeyType, Update, fixed};

const MAX: i64 = i64::MAX;

/// In alphabetical order.
pub(super) const TIERED_KEYS: &[KeyDef] = &[
    fixed(
        "follower.fetch.last.tiered.offset.enable",
        KeyType::Boolean,
        Some("true"),
        Allowed::Any,
        "Let a new replica of a tiered topic skip the uploaded records, even if the leader still has them on disk.",
    ),
    KeyDef {
        update: Update::Dynamic,
        ..fixed(
            "log.local.retention.bytes",
            KeyType::Long,
            Some("-2"),
            Allowed::Range(-2, MAX),
            "Size that a partition of a tiered topic keeps on the local disk; -2 follows its total retention.",
        )
    },
    KeyDef {
        update: Update::Dynamic,
        ..fixed(
            "log.local.retention.ms",
            KeyType::Long,
            Some("-2"),
            Allowed::Range(-2, MAX),
            "Age up to which a tiered topic keeps records on the local disk; -2 follows its total retention.",
        )
    },
    KeyDef {
        update: Update::Dynamic,
        ..fixed(
            "log.remote.copy.lag.bytes",
            KeyType::Long,
            Some("-1"),
            Allowed::Range(-1, MAX),
            "Newer bytes after which a closed segment of a tiered topic is uploaded at the latest; -1 follows its local retention.",
        )
    },
    KeyDef {
        update: Update::Dynamic,
        ..fixed(
            "log.remote.copy.lag.ms",
            KeyType::Long,
            Some("0"),
            Allowed::Range(-1, MAX),
            "Age at which a closed segment of a tiered topic is uploaded at the latest; -1 follows its local retention.",
        )
    },
    fixed(
        "remote.list.offsets.request.timeout.ms",
        KeyType::Long,
        Some("30000"),
        Allowed::Range(1, MAX),
        "How long a search by timestamp may wait for the object store.",
    ),
    fixed(
        "remote.log.manager.copy.max.bytes.per.second",
        KeyType::Long,
        Some("9223372036854775807"),
        Allowed::Range(1, MAX),
        "Maximum rate of this node's uploads.",
    ),
    fixed(
        "remote.log.manager.fetch.max.bytes.per.second",
        KeyType::Long,
        Some("9223372036854775807"),
        Allowed::Range(1, MAX),
        "Maximum rate of this node's downloads for consumers.",
    ),
    fixed(
        "remote.log.manager.task.interval.ms",
        KeyType::Long,
        Some("30000"),
        Allowed::Range(1, MAX),
        "Time between two checks of a tiered partition for segments to upload or to delete.",
    ),
    fixed(
        "remote.log.storage.system.enable",
        KeyType::Boolean,
        Some("false"),
        Allowed::Any,
        "Use tiered storage in the bucket that rsm.config.storage.s3.bucket.name names. Not needed with node.tiered.storage.",
    ),
    fixed(
        "remote.min.leader.epoch",
        KeyType::Int,
        Some("0"),
        Allowed::Range(0, 1_000_000_000),
        "Raise the leader epochs of tiered partitions to this value, so that a node that was restored from a backup may upload again.",
    ),
    fixed(
        "rsm.config.fetch.chunk.cache.size",
        KeyType::Long,
        Some("134217728"),
        Allowed::Range(-1, MAX),
        "Memory for records that were downloaded from the object store, between 8 MiB and 1 GiB; -1 is the default.",
    ),
    fixed(
        "rsm.config.key.prefix",
        KeyType::String,
        None,
        Allowed::Any,
        "Prefix of all keys in the bucket that rsm.config.storage.s3.bucket.name names.",
    ),
    fixed(
        "rsm.config.storage.aws.access.key.id",
        KeyType::Password,
        None,
        Allowed::Any,
        "Access key id for tiered storage; unset: AWS's environment variables, profiles and roles.",
    ),
    fixed(
        "rsm.config.storage.aws.secret.access.key",
        KeyType::Password,
        None,
        Allowed::Any,
        "Secret access key for tiered storage.",
    ),
    fixed(
        "rsm.config.storage.aws.sts.config.endpoint",
        KeyType::String,
        None,
        Allowed::Any,
        "Address of the token service (STS); unset: that of the region.",
    ),
    fixed(
        "rsm.config.storage.aws.sts.role.arn",
        KeyType::String,
        None,
        Allowed::Any,
        "ARN of an IAM role to assume for tiered storage.",
    ),
    fixed(
        "rsm.config.storage.aws.sts.role.external.id",
        KeyType::Password,
        None,
        Allowed::Any,
        "The external id that the role requires.",
    ),
    fixed(
        "rsm.config.storage.aws.sts.role.session.duration",
        KeyType::Int,
        Some("3600"),
        Allowed::Range(900, 43_200),
        "Lifetime of the role's credentials, in seconds.",
    ),
    fixed(
        "rsm.config.storage.aws.sts.role.session.name",
        KeyType::String,
        Some("levada"),
        Allowed::Any,
        "Name of the role's session.",
    ),
    fixed(
        "rsm.config.storage.s3.bucket.name",
        KeyType::String,
        None,
        Allowed::Any,
        "Bucket for remote.log.storage.system.enable=true.",
    ),
    fixed(
        "rsm.config.storage.s3.endpoint.url",
        KeyType::String,
        None,
        Allowed::Any,
        "Address of an object store other than AWS's; unset: AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL.",
    ),
    fixed(
        "rsm.config.storage.s3.path.style.access.enabled",
        KeyType::Boolean,
        Some("true"),
        Allowed::Any,
        "Name the bucket in the path of requests to such a store, and not in their host.",
    ),
    fixed("rsm.config.storage.s3.proxy.password", KeyType::Password, None, Allowed::Any, "The proxy's password."),
    fixed(
        "rsm.config.storage.s3.proxy.url",
        KeyType::String,
        None,
        Allowed::Any,
        "Address of an HTTP proxy for requests to the store.",
    ),
    fixed("rsm.config.storage.s3.proxy.user", KeyType::String, None, Allowed::Any, "The proxy's user."),
    fixed(
        "rsm.config.storage.s3.region",
        KeyType::String,
        None,
        Allowed::Any,
        "The bucket's region; unset: AWS_REGION, AWS_DEFAULT_REGION or us-east-1, until the bucket reports another.",
    ),
    fixed(
        "rsm.config.storage.s3.sse.algorithm",
        KeyType::String,
        None,
        Allowed::OneOf(&["AES256", "aws:kms", "aws:kms:dsse"]),
        "Server-side encryption of new objects; unset: the bucket's default.",
    ),
    fixed(
        "rsm.config.storage.s3.sse.customer.key",
        KeyType::Password,
        None,
        Allowed::Any,
        "Key for server-side encryption with a customer key (SSE-C): 32 bytes in base64. It must never change.",
    ),
    fixed(
        "rsm.config.storage.s3.sse.kms.key.id",
        KeyType::String,
        None,
        Allowed::Any,
        "Id of the KMS key for aws:kms.",
    ),
    fixed(
        "rsm.config.storage.s3.ssl.truststore.location",
        KeyType::String,
        None,
        Allowed::Any,
        "PEM, PKCS #12 or JKS file with further certificate authorities to trust for the store; unset: AWS_CA_BUNDLE.",
    ),
    fixed(
        "rsm.config.storage.s3.ssl.truststore.password",
        KeyType::Password,
        None,
        Allowed::Any,
        "Password of that trust store; none for PEM.",
    ),
];
