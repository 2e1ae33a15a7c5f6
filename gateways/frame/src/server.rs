//! The HTTP/1.1 server of all gateways. A handler gets a request once it is complete and within the limits.

use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
};

use axum::{
    Router,
    body::Body,
    extract::DefaultBodyLimit,
    http::{HeaderMap, HeaderValue, Request, StatusCode, Uri, header, request::Parts},
    response::{IntoResponse as _, Response},
};
use http_body_util::BodyExt as _;
use hyper::{
    body::{Body as _, Incoming},
    server::conn::http1,
    service::{Service as _, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    sync::SemaphorePermit,
    time::timeout,
};
use tokio_util::{either::Either, io::InspectReader, sync::CancellationToken};

use crate::{Credentials, Error, ErrorKind, Gateway, StartError, metrics};

/// Request line and headers. More: status 431.
const HEAD_BYTES_MAX: usize = 32 << 10;

/// The client's address, as an extension of each request. Behind a trusted proxy it is the one in `X-Forwarded-For`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer(pub IpAddr);

/// The decoded parameters of a query, in order.
pub fn query(uri: &Uri) -> Vec<(String, String)> {
    form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
        .into_owned()
        .collect()
}

/// Whether a request comes from a page of another site. A browser adds the password that it remembers and its
/// certificate to the forms and WebSockets of any site.
pub fn is_cross_origin(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    text(header::ORIGIN).is_some_and(|origin| origin.split_once("://").map(|(_, host)| host) != text(header::HOST))
}

impl Gateway {
    /// Serves a router at the addresses of a configuration key.
    ///
    /// # Errors
    /// An address cannot be bound, or there is no certificate for TLS.
    pub fn serve(
        &self,
        key: &'static str,
        addresses: &[SocketAddr],
        tls: bool,
        router: Router,
    ) -> Result<(), StartError> {
        for address in addresses {
            if tls {
                self.tls(&[])
                    .map_err(|error| StartError::Config(format!("{key}: {error}")))?;
            } else if !address.ip().is_loopback() {
                tracing::warn!(
                    "{key} takes passwords and tokens in clear at {address}: use TLS outside trusted networks"
                );
            }
        }
        let (gateway, router) = (self.clone(), router.layer(DefaultBodyLimit::disable()));
        self.accept(key, addresses, move |stream, peer| {
            let (gateway, router) = (gateway.clone(), router.clone());
            async move {
                if let Some((stream, certificate)) = gateway.secure(stream, tls).await {
                    gateway
                        .serve_connection(stream, peer.ip().to_canonical(), certificate, router)
                        .await;
                }
            }
        })
    }

    /// The stream, and the `Authorization` that the client's certificate stands for.
    async fn secure(
        &self,
        stream: TcpStream,
        tls: bool,
    ) -> Option<(impl AsyncRead + AsyncWrite + Unpin + Send + use<>, Option<HeaderValue>)> {
        if !tls {
            return Some((Either::Left(stream), None));
        }
        let handshake = self.accept_tls(&[b"http/1.1"], stream);
        let stream = timeout(self.limits().request_timeout, handshake).await.ok()?.ok()?;
        let certificate = self.certificate(&stream).and_then(|it| it.to_header());
        Some((Either::Right(Box::new(self.watched(stream))), certificate))
    }

    /// Returns when the socket is dropped, so that an upgraded connection keeps its slot.
    async fn serve_connection(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        peer: IpAddr,
        certificate: Option<HeaderValue>,
        router: Router,
    ) {
        let dropped = CancellationToken::new();
        let guard = dropped.clone().drop_guard();
        let stream = InspectReader::new(stream, move |_: &[u8]| {
            let _held_by_the_socket = &guard;
        });
        let gateway = self.clone();
        let service = service_fn(move |mut request: Request<Incoming>| {
            if let Some(certificate) = certificate.as_ref().filter(|_| !is_cross_origin(request.headers())) {
                let own = request.headers_mut().entry(header::AUTHORIZATION);
                own.or_insert_with(|| certificate.clone());
            }
            gateway.clone().handle(request, peer, router.clone())
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.limits().request_timeout)
            .max_buf_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service);
        if let Err(error) = connection.with_upgrades().await {
            tracing::debug!(%peer, %error, "a gateway's HTTP connection has failed");
        }
        dropped.cancelled().await;
    }

    async fn handle(self, request: Request<Incoming>, peer: IpAddr, router: Router) -> Result<Response, Infallible> {
        let (mut head, body) = request.into_parts();
        let (client, announced) = (self.client_address(peer, &head.headers), body.size_hint().exact());
        let late = |_| Err((StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time\n"));
        let read = timeout(self.limits().request_timeout, self.read_body(body)).await;
        let (body, _room) = match read.unwrap_or_else(late) {
            Ok(read) => read,
            Err((status, text)) => {
                metrics::limited("body");
                if status == StatusCode::PAYLOAD_TOO_LARGE {
                    Box::pin(self.report_large_body(&head, client, announced)).await;
                }
                return Ok((status, [(header::CONNECTION, "close")], text).into_response());
            }
        };
        head.extensions.insert(client);
        let mut response = TowerToHyperService::new(router)
            .call(Request::from_parts(head, body))
            .await?;
        // Bodies are what devices have published: no browser may run them in this origin.
        let headers = response.headers_mut();
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers
            .entry(header::CONTENT_SECURITY_POLICY)
            .or_insert_with(|| HeaderValue::from_static("sandbox; default-src 'none'"));
        Ok(response)
    }

    /// Reports a body that is too large for the account that has sent it, if the header proves one.
    async fn report_large_body(&self, head: &Parts, Peer(client): Peer, bytes: Option<u64>) {
        let Ok(credentials) = Credentials::from_headers(&head.headers) else {
            return;
        };
        if let Ok(session) = self.login(&credentials, Some(client)).await {
            let size = bytes.map(|bytes| format!("{bytes} bytes, but ")).unwrap_or_default();
            let max = self.limits().body_bytes_max;
            let text = format!("{size}a body has at most {max} bytes (limits.gateway.body_bytes_max)");
            let request = format!("HTTP {} {}", head.method, head.uri.path());
            session.report_refusal(&request, &Error::new(ErrorKind::TooLarge, text));
        }
    }

    /// Only bytes that have arrived count against `bodies_bytes_max`: announcing a large body takes nothing from
    /// others.
    async fn read_body(&self, mut body: Incoming) -> Result<(Body, SemaphorePermit<'_>), (StatusCode, &'static str)> {
        let reserve = |bytes: usize| {
            let room = self.0.bodies.try_acquire_many(bytes.try_into().unwrap_or(u32::MAX));
            room.map_err(|_| {
                (
                    StatusCode::SERVICE_UNAVAILABLE,
                    "too many requests are in progress (limits.gateway.bodies_bytes_max)\n",
                )
            })
        };
        let (mut bytes, mut room) = (Vec::new(), reserve(0)?);
        while body.size_hint().lower().saturating_add(bytes.len() as u64) <= self.limits().body_bytes_max as u64 {
            let Some(frame) = body.frame().await else {
                return Ok((bytes.into(), room));
            };
            let frame = frame.map_err(|_| (StatusCode::BAD_REQUEST, "the body is incomplete\n"))?;
            if let Some(data) = frame.data_ref() {
                room.merge(reserve(data.len())?);
                bytes.extend_from_slice(data);
            }
        }
        Err((
            StatusCode::PAYLOAD_TOO_LARGE,
            "the body exceeds limits.gateway.body_bytes_max, which follows limits.payload_bytes_max\n",
        ))
    }

    /// The last address of the chain that is no trusted proxy.
    fn client_address(&self, mut peer: IpAddr, headers: &HeaderMap) -> Peer {
        let lines = headers.get_all("x-forwarded-for").iter().rev();
        let mut chain = lines.flat_map(|line| line.to_str().unwrap_or_default().rsplit(','));
        while self.is_proxy(peer)
            && let Some(Ok(before)) = chain.next().map(|address| address.trim().parse())
        {
            peer = before;
        }
        Peer(peer)
    }
}
