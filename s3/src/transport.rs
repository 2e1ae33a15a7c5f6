//! The HTTP transport, whose time limits fit a slow link.
//!
//! A download fails when no byte arrives for the stall timeout. The progress of an upload is hidden by the buffers of kernels
//! and proxies, so its time limit grows with its size. A dead link ends it sooner, by reqwest's `TCP_USER_TIMEOUT`.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use object_store::{
    Certificate, ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
    },
};

use crate::{OpenError, Transport};

/// An upload gets its timeout once more for each so many bytes. With 30 seconds, that is enough for 35 kbit/s.
pub const BYTES_PER_TIMEOUT: usize = 128 << 10;

/// Makes the HTTP clients that the library asks for. Clones are handles.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    transport: Transport,
    authorities: Vec<Certificate>,
    has_answered: Arc<AtomicBool>,
    /// The library asks for the bucket's client last, after that for credentials.
    latest: Arc<Mutex<Option<HttpClient>>>,
}

/// The standard transport.
#[derive(Debug)]
pub(crate) struct Paced {
    /// With reqwest's read timeout, which also runs while the request is being sent.
    pub(crate) for_downloads: HttpClient,
    /// Without a timeout.
    pub(crate) for_uploads: HttpClient,
    pub(crate) stall_timeout: Duration,
    pub(crate) has_answered: Arc<AtomicBool>,
}

impl Connector {
    /// `authorities` is a PEM file with further certificates that the standard transport trusts.
    pub(crate) fn new(transport: Transport, authorities: Option<PathBuf>) -> Result<Self, OpenError> {
        let read = |path: PathBuf| {
            let invalid = |problem: String| OpenError::Invalid(format!("AWS_CA_BUNDLE {}: {problem}", path.display()));
            let pem = std::fs::read(&path).map_err(|error| invalid(error.to_string()))?;
            let certificates = Certificate::from_pem_bundle(&pem).ok().filter(|all| !all.is_empty());
            certificates.ok_or_else(|| invalid("it has no certificate in PEM format".to_owned()))
        };
        let authorities = authorities.filter(|_| matches!(transport, Transport::Standard { .. }));
        Ok(Self {
            authorities: authorities.map(read).transpose()?.unwrap_or_default(),
            transport,
            has_answered: Arc::default(),
            latest: Arc::default(),
        })
    }

    /// Whether the standard transport has received any response.
    pub(crate) fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    /// The HTTP client of the bucket, for requests that the library does not offer.
    pub(crate) fn of_bucket(&self) -> Option<HttpClient> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn paced(&self, options: &ClientOptions, stall_timeout: Duration) -> object_store::Result<Paced> {
        let unlimited = options.clone().with_timeout_disabled().with_read_timeout_disabled();
        let authorities = self.authorities.iter().cloned();
        let unlimited = authorities.fold(unlimited, ClientOptions::with_root_certificate);
        Ok(Paced {
            for_uploads: ReqwestConnector::default().connect(&unlimited)?,
            for_downloads: ReqwestConnector::default().connect(&unlimited.with_read_timeout(stall_timeout))?,
            stall_timeout,
            has_answered: Arc::clone(&self.has_answered),
        })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = match &self.transport {
            Transport::Standard { stall_timeout } => HttpClient::new(self.paced(options, *stall_timeout)?),
            Transport::Custom(client) => client.clone(),
        };
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some(client.clone());
        Ok(client)
    }
}

impl Paced {
    /// Also reads the body of the response, which is short, so that the caller's time limit covers it.
    async fn upload(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = self.for_uploads.execute(request).await?.into_parts();
        Ok(HttpResponse::from_parts(head, body.bytes().await?.into()))
    }
}

#[async_trait]
impl HttpService for Paced {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let timeouts = u32::try_from(1 + request.body().content_length() / BYTES_PER_TIMEOUT).unwrap_or(u32::MAX);
        let response = if timeouts == 1 {
            self.for_downloads.execute(request).await?
        } else {
            let uploaded =
                tokio::time::timeout(self.stall_timeout.saturating_mul(timeouts), self.upload(request)).await;
            uploaded.map_err(|_| HttpError::new(HttpErrorKind::Timeout, io::Error::from(io::ErrorKind::TimedOut)))??
        };
        self.has_answered.store(true, Ordering::Relaxed);
        Ok(response)
    }
}
