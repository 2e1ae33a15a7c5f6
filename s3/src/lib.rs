//! The S3 client of backups, sinks and uploads.
//!
//! A [`Bucket`] has the settings, and makes a [`Client`]. That is an `ObjectStore` which adapts to Object Lock and to slow
//! links (`transport`), and knows whether a deletion is final (`lifecycle`). `errors` classifies the answers of stores.

mod client;
mod errors;
mod lifecycle;
#[cfg(test)]
mod tests;
mod transport;

use std::{path::PathBuf, time::Duration};

use object_store::{
    RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey as Key},
    client::HttpClient,
};

use self::transport::Connector;
pub use self::{client::Client, errors::refuses_conditions, transport::BYTES_PER_TIMEOUT};

/// The sets of variables that name a source of credentials. Without one the library would query the machine's metadata
/// service, which the operator has not asked for.
const SOURCES: [&[Key]; 5] = [
    &[Key::AccessKeyId],
    &[Key::WebIdentityTokenFile, Key::RoleArn],
    &[Key::ContainerCredentialsRelativeUri],
    &[Key::ContainerCredentialsFullUri, Key::ContainerAuthorizationTokenFile],
    &[Key::MetadataEndpoint],
];

/// A bucket, and how to reach it.
pub struct Bucket<'a> {
    /// Without `s3://` and a path.
    pub name: &'a str,
    /// The URL of a service other than Amazon's.
    pub endpoint: Option<&'a str>,
    /// Without one, that of the environment.
    pub region: Option<&'a str>,
    /// The ID and the secret of an access key. With them, the `AWS_` variables are not read.
    pub key: Option<(String, String)>,
    /// When a failed request is retried.
    pub retry: RetryConfig,
    /// What carries the requests.
    pub transport: Transport,
}

/// The HTTP client of a bucket.
#[derive(Clone, Debug)]
pub enum Transport {
    /// One that trusts the system's authorities and those in `AWS_CA_BUNDLE`.
    Standard {
        /// How long a transfer may stall. One that makes progress is not given up.
        stall_timeout: Duration,
    },
    /// The caller's, which also sets the time limits.
    Custom(HttpClient),
}

/// Why a bucket gets no client. The text is the rest of a sentence about the bucket.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// Neither the settings nor the environment name credentials.
    #[error(
        "needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or for the role of an EC2 instance \
         AWS_METADATA_ENDPOINT=http://169.254.169.254"
    )]
    NoCredentials,
    /// The ID of the access key cannot be sent in a header.
    #[error("cannot be used: the ID of the access key contains a space, a line break or another invalid character")]
    InvalidKeyId,
    /// Another setting is invalid.
    #[error("cannot be used: {0}")]
    Invalid(String),
}

impl Bucket<'_> {
    /// Makes a client. The bucket is not contacted.
    ///
    /// # Errors
    /// When the settings are incomplete or invalid.
    pub fn client(mut self) -> Result<Client, OpenError> {
        let credentials = match self.key.take() {
            Some((id, secret)) => AmazonS3Builder::new()
                .with_access_key_id(id)
                .with_secret_access_key(secret),
            None => AmazonS3Builder::from_env(),
        };
        check_credentials(&credentials)?;
        // The HTTP client uses the process's provider. An error means that there is one.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let authorities = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty());
        let connector = Connector::new(self.transport, authorities.map(PathBuf::from))?;
        let mut builder = credentials
            .with_bucket_name(self.name)
            .with_http_connector(connector.clone())
            .with_retry(self.retry);
        if let Some(endpoint) = self.endpoint {
            builder = builder
                .with_config(Key::S3Endpoint, endpoint)
                .with_allow_http(endpoint.starts_with("http://"));
        }
        if let Some(region) = self.region {
            builder = builder.with_region(region);
        }
        check_settings(&builder)?;
        Client::new(builder, connector).map_err(|error| OpenError::Invalid(error.to_string()))
    }
}

fn check_credentials(builder: &AmazonS3Builder) -> Result<(), OpenError> {
    let is_set = |key: &Key| builder.get_config_value(key).is_some();
    if !SOURCES.iter().any(|keys| keys.iter().all(is_set)) {
        return Err(OpenError::NoCredentials);
    }
    // The library panics at an ID that cannot be in a header.
    let id = builder.get_config_value(&Key::AccessKeyId).unwrap_or_default();
    match id.bytes().all(|byte| byte.is_ascii_graphic()) {
        true => Ok(()),
        false => Err(OpenError::InvalidKeyId),
    }
}

/// The library panics at the first request if one of these cannot be in a header or a URL.
fn check_settings(builder: &AmazonS3Builder) -> Result<(), OpenError> {
    let value = |key: Key| builder.get_config_value(&key);
    let endpoint = value(Key::S3Endpoint).or_else(|| value(Key::Endpoint));
    let has_scheme = |url: &str| {
        ["http://", "https://"]
            .iter()
            .any(|it| url.to_lowercase().starts_with(it))
    };
    if !endpoint.as_deref().is_none_or(has_scheme) {
        let problem = "the endpoint, as in AWS_ENDPOINT_URL, must begin with https:// or http://";
        return Err(OpenError::Invalid(problem.to_owned()));
    }
    for (name, text) in [
        ("endpoint", endpoint),
        ("region", value(Key::Region)),
        ("session token", value(Key::Token)),
    ] {
        if !text.unwrap_or_default().bytes().all(|byte| byte.is_ascii_graphic()) {
            let problem = format!("the {name} contains a space, a line break or another invalid character");
            return Err(OpenError::Invalid(problem));
        }
    }
    Ok(())
}
