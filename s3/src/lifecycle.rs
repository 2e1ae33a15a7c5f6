//! Lifecycle rules of a bucket. With versioning, a deletion only adds a marker, and it takes a rule to remove the data.

use std::time::Duration;

use object_store::{
    aws::AmazonS3,
    client::{HttpClient, HttpRequest, HttpRequestBody},
    path::Path,
    signer::{Method, SignedUrlOptions, Signer as _},
};

/// How long the signature of the request is valid.
const SIGNED_FOR: Duration = Duration::from_secs(900);

/// A rule with one of these elements leaves some noncurrent versions in place.
const EXCEPTIONS: [&str; 3] = ["<Tag>", "<ObjectSize", "<NewerNoncurrentVersions>"];

/// The response to `GetBucketLifecycleConfiguration`, which may be an error's XML.
pub(crate) async fn read(bucket: &AmazonS3, http: &HttpClient) -> Option<String> {
    let (root, query) = (Path::default(), SignedUrlOptions::new().with_query([("lifecycle", "")]));
    let url = bucket.signed_url_opts(Method::GET, &root, SIGNED_FOR, &query).await;
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    *request.uri_mut() = url.ok()?.as_str().parse().ok()?;
    let body = http.execute(request).await.ok()?.into_body().bytes().await.ok()?;
    Some(String::from_utf8_lossy(&body).into_owned())
}

/// Whether an enabled rule removes all noncurrent versions in a folder.
pub(crate) fn expires_versions(configuration: &str, folder: &Path) -> bool {
    let folder = format!("{folder}/");
    configuration.split("<Rule>").skip(1).any(|rule| {
        let prefix = rule.split_once("<Prefix>").and_then(|(_, rest)| rest.split_once('<'));
        rule.contains("<Status>Enabled<")
            && rule.contains("<NoncurrentVersionExpiration>")
            && !EXCEPTIONS.iter().any(|element| rule.contains(element))
            && prefix.is_none_or(|(prefix, _)| folder.starts_with(prefix))
    })
}
