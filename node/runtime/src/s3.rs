//! Clients of S3 for the node's own objects: uploaded files and backups.

use std::time::Duration;

use object_store::{
    ClientConfigKey, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as S3Key},
};

/// A bucket, and the way to it.
#[derive(Clone, Copy, Debug)]
pub struct Bucket<'a> {
    /// Without `s3://` and a path.
    pub name: &'a str,
    /// The URL of a service other than Amazon's.
    pub endpoint: Option<&'a str>,
    /// Without one, that of the environment.
    pub region: Option<&'a str>,
    /// For a whole request.
    pub timeout: Duration,
    /// For the next bytes of an answer.
    pub stall_timeout: Duration,
    /// How long a request is retried.
    pub retry_timeout: Duration,
}

impl Bucket<'_> {
    /// A client with the credentials in the environment. The bucket is not contacted.
    ///
    /// # Errors
    /// The rest of a sentence about the bucket, when the settings are incomplete.
    pub fn client(self) -> Result<AmazonS3, String> {
        // The HTTP client uses the process's provider. An error means that there is one.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let time = |time| humantime::format_duration(time).to_string();
        let mut builder = AmazonS3Builder::from_env()
            .with_bucket_name(self.name)
            .with_config(S3Key::Client(ClientConfigKey::Timeout), time(self.timeout))
            .with_config(S3Key::Client(ClientConfigKey::ReadTimeout), time(self.stall_timeout))
            .with_retry(RetryConfig {
                retry_timeout: self.retry_timeout,
                ..RetryConfig::default()
            });
        if let Some(endpoint) = self.endpoint {
            builder = builder
                .with_endpoint(endpoint)
                .with_allow_http(endpoint.starts_with("http://"));
        }
        if let Some(region) = self.region {
            builder = builder.with_region(region);
        }
        // Without any of these the library would ask the machine's metadata service, unbidden.
        let sources: [&[S3Key]; 5] = [
            &[S3Key::AccessKeyId],
            &[S3Key::WebIdentityTokenFile, S3Key::RoleArn],
            &[S3Key::ContainerCredentialsRelativeUri],
            &[
                S3Key::ContainerCredentialsFullUri,
                S3Key::ContainerAuthorizationTokenFile,
            ],
            &[S3Key::MetadataEndpoint],
        ];
        if !sources
            .iter()
            .any(|keys| keys.iter().all(|key| builder.get_config_value(key).is_some()))
        {
            let sentence = "needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
            return Err(sentence.to_owned());
        }
        builder.build().map_err(|error| format!("cannot be used: {error}"))
    }
}
