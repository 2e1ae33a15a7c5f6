//! The bucket of an S3 target: its settings, credentials and requests. The crate's only user of `object_store`.

use std::{pin::pin, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _};
use heronry_s3::{BYTES_PER_TIMEOUT, Client, OpenError, Transport};
use object_store::{
    Attribute, Attributes, Error, GetOptions, ObjectStore as _, ObjectStoreExt as _, PutMode, PutOptions, PutPayload,
    RetryConfig, client::HttpClient, path::Path,
};

use crate::{Access, Context, Problem, Settings, network, writers};

/// How often a request is repeated before it is the sink's problem. S3 fails a few on purpose, to slow a client down.
const RETRIES: usize = 2;

/// The names that a search for another writer reads, and how long it may hold up the sink.
const SEARCH_MAX: (usize, Duration) = (1000, Duration::from_secs(5));

/// A bucket, with the prefix of a sink's objects.
pub(super) struct Bucket {
    context: Context,
    store: Client,
    prefix: Path,
    may_list: bool,
}

/// Finds mistakes in the settings of the bucket, and returns the host of the endpoint if they name one.
pub(super) fn check(settings: &Settings, access: &Access) -> Result<Option<String>, String> {
    location(settings)?;
    if settings.password.is_some() || settings.access_key.is_some() != settings.secret_key.is_some() {
        return Err("the credentials for S3 are `access_key` and `secret_key`, given together".to_owned());
    }
    if settings.access_key.is_none() && !access.is_trusted {
        return Err("a tenant's sink needs its own `access_key` and `secret_key`".to_owned());
    }
    if !settings.region.as_deref().is_none_or(|region| is_name(region, "-")) {
        return Err("`region` is a name such as eu-central-1".to_owned());
    }
    let Some(endpoint) = &settings.endpoint else {
        return Ok(None);
    };
    // The library takes the text as it is, so that must be what has been checked.
    let is_plain = |url: &url::Url| url.origin().ascii_serialization() == endpoint.trim_end_matches('/');
    let url = network::parse(endpoint).ok();
    let url = url.filter(|url| url.scheme().starts_with("http") && is_plain(url));
    let url = url.ok_or("`endpoint` is a URL such as https://s3.example.org, with a port only if that is unusual")?;
    Ok(Some(network::host(&url).to_owned()))
}

impl Bucket {
    /// Finds out whether the bucket is there and knows the credentials. They need no right but to put objects.
    pub(super) async fn open(context: Context) -> Result<Self, Problem> {
        let settings = &context.settings;
        let (name, prefix) = location(settings).map_err(Problem)?;
        let store = client(name, &context)?;
        if let Some(host) = check(settings, &context.access).map_err(Problem)? {
            context.within(context.access.addresses(&host, 0)).await??;
        }
        let mut bucket = Self {
            context,
            store,
            prefix,
            may_list: false,
        };
        let mut listing = bucket.store.list(Some(&bucket.path("nothing")));
        match bucket.context.within(listing.try_next()).await? {
            Err(error) if !error.to_string().contains("<Code>AccessDenied<") => return Err(problem(&error)),
            listed => bucket.may_list = listed.is_ok(),
        }
        Ok(bucket)
    }

    /// The [mark](writers::mark) of the last object whose name differs from `name` by a higher number, if it can be read.
    pub(super) async fn latest_mark(&self, name: &str) -> Option<String> {
        let (folder, _) = name.rsplit_once('/').filter(|_| self.may_list)?;
        let (folder, after) = (self.path(folder), self.path(name));
        let stem = |path: &Path| Some(path.as_ref().rsplit_once('-')?.0.to_owned());
        let search = async {
            let later = self.store.list_with_offset(Some(&folder), &after).take(SEARCH_MAX.0);
            let later: Vec<_> = later.map_ok(|object| object.location).try_collect().await.ok()?;
            let last = later.iter().filter(|path| stem(path) == stem(&after)).max()?;
            let head = self
                .store
                .get_opts(last, GetOptions::new().with_head(true))
                .await
                .ok()?;
            Some(
                head.attributes
                    .get(&Attribute::Metadata(writers::MARK.into()))?
                    .to_string(),
            )
        };
        tokio::time::timeout(SEARCH_MAX.1, search).await.ok()?
    }

    /// Writes an object, which appears whole or not at all. A repeat leaves one alone that is there.
    pub(super) async fn put(&self, name: &str, content: Vec<u8>, is_repeat: bool) -> Result<(), Problem> {
        let (path, content, mut mode) = (self.path(name), PutPayload::from(content), PutMode::Overwrite);
        if is_repeat {
            match self.context.within(self.store.head(&path)).await? {
                Ok(_) => return Ok(()),
                Err(Error::NotFound { .. }) => {}
                Err(Error::PermissionDenied { .. }) => mode = PutMode::Create,
                Err(error) => return Err(problem(&error)),
            }
        }
        loop {
            let mark = (Attribute::Metadata(writers::MARK.into()), writers::mark(&self.context));
            let options = PutOptions {
                attributes: Attributes::from_iter([mark]),
                ..mode.clone().into()
            };
            let put = self.store.put_opts(&path, content.clone(), options);
            let extensions = usize::from(is_repeat) * content.content_length() / BYTES_PER_TIMEOUT;
            let error = match self.patiently(put, extensions).await? {
                Ok(_) => return Ok(()),
                // The library has this name for a conflict too, after which there may be no object.
                Err(Error::AlreadyExists { source, .. })
                    if matches!(
                        source.downcast_ref(),
                        Some(Error::Precondition { .. } | Error::NotModified { .. })
                    ) =>
                {
                    return Ok(());
                }
                Err(error) => error,
            };
            if mode != PutMode::Create || !heronry_s3::refuses_conditions(&error) {
                return Err(problem(&error));
            }
            mode = PutMode::Overwrite;
        }
    }

    /// As [`Context::within`], with so many further time-outs.
    async fn patiently<T>(&self, step: impl Future<Output = T>, extensions: usize) -> Result<T, Problem> {
        let mut step = pin!(step);
        for _ in 0..extensions {
            if let Ok(answer) = self.context.within(&mut step).await {
                return Ok(answer);
            }
        }
        self.context.within(step).await
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }
}

/// The bucket and the prefix of `s3://BUCKET/PREFIX`.
fn location(settings: &Settings) -> Result<(&str, Path), String> {
    let rest = settings.to.split_once("://").unwrap_or_default().1;
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    match Path::from_url_path(prefix) {
        Ok(path) if is_name(bucket, ".-_") && !prefix.contains(['?', '#']) => Ok((bucket, path)),
        _ => Err("write s3://BUCKET or s3://BUCKET/PREFIX; `endpoint` names a store that is not Amazon's".to_owned()),
    }
}

fn is_name(text: &str, signs: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c))
}

/// A client with the sink's own key, or else with what the environment names. It dials only permitted addresses.
fn client(name: &str, context: &Context) -> Result<Client, Problem> {
    let Context { settings, access, .. } = context;
    let key = match (&settings.access_key, &settings.secret_key) {
        (Some(id), Some(secret)) => Some((access.secret(id)?, access.secret(secret)?)),
        _ => None,
    };
    let bucket = heronry_s3::Bucket {
        name,
        endpoint: settings.endpoint.as_deref(),
        region: settings.region.as_deref(),
        key,
        retry: RetryConfig {
            max_retries: RETRIES,
            ..RetryConfig::default()
        },
        transport: Transport::Custom(HttpClient::new(network::http_client(context)?)),
    };
    bucket.client().map_err(|error| {
        Problem(match error {
            OpenError::NoCredentials => {
                format!("S3 needs `access_key` and `secret_key`, or else the process that runs the sink {error}")
            }
            OpenError::InvalidKeyId if settings.access_key.is_some() => {
                "`access_key` is the ID of a key, one word".to_owned()
            }
            error => format!("S3 {error}"),
        })
    })
}

/// The code and the message of an answer, without the rest of its XML, which may have the signature.
fn problem(error: &object_store::Error) -> Problem {
    let cause = network::cause(error);
    let element = |name: &str| Some(cause.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    Problem(network::quoted(&match (element("Code"), element("Message")) {
        (Some(code), message) => format!("S3 answers {code}: {}", message.unwrap_or_default()),
        (None, _) => format!("S3 cannot be used: {cause}"),
    }))
}
