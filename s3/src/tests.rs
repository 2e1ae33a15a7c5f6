//! The client against small imitations of stores.

use std::sync::Arc;

use async_trait::async_trait;
use axum::{
    handler::Handler,
    http::{HeaderMap, Method, StatusCode, Uri},
};
use bytes::Bytes;
use object_store::{
    ObjectStore as _, ObjectStoreExt as _, PutMode,
    client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService},
    path::Path,
};

use super::{transport::Paced, *};

const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A link of so many bytes a second.
#[derive(Debug)]
struct Link(usize);

#[async_trait]
impl HttpService for Link {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        tokio::time::sleep(Duration::from_secs((request.body().content_length() / self.0) as u64)).await;
        Ok(HttpResponse::new(Bytes::new().into()))
    }
}

fn client_of(endpoint: &str) -> Client {
    let bucket = Bucket {
        name: "bucket",
        endpoint: Some(endpoint),
        region: None,
        key: Some(("id".to_owned(), "secret".to_owned())),
        retry: RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        },
        transport: Transport::Standard {
            stall_timeout: STALL_TIMEOUT,
        },
    };
    bucket.client().unwrap()
}

async fn serve<T: 'static>(answer: impl Handler<T, ()>) -> Client {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = client_of(&format!("http://{}", listener.local_addr().unwrap()));
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
    client
}

#[test]
fn credentials_must_be_named_and_fit_a_header() {
    let with = |key, value: &str| check_credentials(&AmazonS3Builder::new().with_config(key, value));
    assert_eq!(with(Key::Region, "eu-central-1"), Err(OpenError::NoCredentials));
    assert_eq!(with(Key::RoleArn, "without a token"), Err(OpenError::NoCredentials));
    assert_eq!(with(Key::AccessKeyId, "id\n"), Err(OpenError::InvalidKeyId));
    assert_eq!(with(Key::AccessKeyId, "id"), Ok(()));
    assert_eq!(with(Key::MetadataEndpoint, "http://127.0.0.1:1"), Ok(()));
}

#[test]
fn settings_at_which_the_library_would_panic_are_refused() {
    for (key, good, bad) in [
        (Key::Token, "token", "token\n"),
        (Key::Region, "eu-central-1", "eu-central-1\n"),
        (Key::Endpoint, "https://s3.example.org", "s3.example.org"),
        (Key::S3Endpoint, "http://s3.example.org", "http://s3.example.org "),
    ] {
        let is_taken = |value: &str| check_settings(&AmazonS3Builder::new().with_config(key, value)).is_ok();
        assert_eq!([good, bad].map(is_taken), [true, false], "{key:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_outlasts_the_timeout_on_a_slow_link_but_not_on_a_dead_one() {
    for (bytes_per_second, expected) in [(8_000, Ok(())), (1, Err(HttpErrorKind::Timeout))] {
        let paced = Paced {
            for_downloads: HttpClient::new(Link(1)),
            for_uploads: HttpClient::new(Link(bytes_per_second)),
            stall_timeout: STALL_TIMEOUT,
            has_answered: Arc::default(),
        };
        let sent = paced.call(HttpRequest::new(vec![0_u8; 8 << 20].into())).await;
        assert_eq!(sent.map(drop).map_err(|error| error.kind()), expected);
    }
}

#[tokio::test]
async fn a_bucket_with_object_lock_takes_objects_and_parts() {
    let locked = async |method: Method, headers: HeaderMap, _: Bytes| match method {
        Method::PUT if !headers.contains_key("x-amz-checksum-sha256") => {
            (StatusCode::BAD_REQUEST, [("etag", "1")], "Content-MD5 is required")
        }
        _ => (
            StatusCode::OK,
            [("etag", "1")],
            "<Result><UploadId>1</UploadId></Result>",
        ),
    };
    let path = Path::from("object");
    serve(locked).await.put(&path, "content".into()).await.unwrap();
    let mut upload = serve(locked).await.put_multipart(&path).await.unwrap();
    upload.put_part("content".into()).await.unwrap();
}

#[tokio::test]
async fn a_refused_condition_is_told_from_a_busy_store_and_from_wrong_credentials() {
    let client = serve(async |uri: Uri, _: Bytes| {
        let status = uri.path().rsplit('/').next().unwrap().parse::<StatusCode>().unwrap();
        (status, "If-None-Match")
    })
    .await;
    for (status, expected) in [
        ("501", (true, false)),
        ("400", (true, false)),
        ("503", (false, true)),
        ("429", (false, true)),
        ("403", (false, false)),
        ("412", (false, false)),
    ] {
        let path = Path::from(status);
        let error = client.put_opts(&path, "a".into(), PutMode::Create.into()).await;
        let error = error.unwrap_err();
        assert_eq!(
            (refuses_conditions(&error), client.is_transient(&error)),
            expected,
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_broken_connection_is_transient_only_at_a_store_that_has_answered() {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = client_of(&format!("http://{}", listener.local_addr().unwrap()));
    tokio::spawn(async move {
        for answer in ["", "HTTP/1.1 404 Not Found\r\nConnection: close\r\n\r\n", ""] {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            lines.get_mut().write_all(answer.as_bytes()).await.unwrap();
        }
    });
    for expected in [false, false, true] {
        let error = client.get(&Path::from("object")).await.unwrap_err();
        assert_eq!(client.is_transient(&error), expected, "{error}");
    }
}

#[tokio::test]
async fn a_versioned_bucket_keeps_deleted_objects_outside_of_its_rules() {
    const RULES: &str = "<Rule><Filter><Prefix>ruled/</Prefix></Filter><Status>Enabled</Status>\
        <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>";
    let client = serve(async |uri: Uri, _: Bytes| {
        let version = if uri.path().ends_with("/versioned") {
            "1"
        } else {
            "null"
        };
        let asks_rules = uri.query().is_some_and(|query| query.contains("lifecycle"));
        (
            [("etag", "1"), ("x-amz-version-id", version)],
            if asks_rules { RULES } else { "" },
        )
    })
    .await;
    let (ruled, other) = (Path::from("ruled"), Path::from("ruled-not"));
    client.put(&Path::from("plain"), "a".into()).await.unwrap();
    assert!(!client.keeps_deleted(&other).await);
    client.put(&Path::from("versioned"), "a".into()).await.unwrap();
    assert!(client.keeps_deleted(&other).await && !client.keeps_deleted(&ruled).await);
    for (from, to) in [
        ("Enabled", "Disabled"),
        ("NoncurrentVersionExpiration", "Expiration"),
        ("<Filter>", "<Filter><Tag></Tag>"),
    ] {
        assert!(!lifecycle::expires_versions(&RULES.replace(from, to), &ruled), "{to}");
    }
    assert!(lifecycle::expires_versions(&RULES.replace("ruled/", ""), &other));
}
