//! The listener of the admin port.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use axum::http::{Request, header::AUTHORIZATION};
use futures::TryStreamExt as _;
use heronry_node_config::{Config, StartError};
use heronry_node_control::{Broker, DynBroker};
use heronry_node_login::OidcProvider;
use heronry_node_telemetry::metrics::Recorded;
use heronry_node_tls::Tls;
use heronry_proto::admin::OperateRequest;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::{
    net::TcpListener,
    sync::{Semaphore, oneshot},
    task::{JoinHandle, JoinSet},
};
use tonic::Status;

use super::{Token, access::Access, api::Api, http, service::AdminService, transport};

/// How long requests that are being answered may take after [`Admin::stop`].
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// What the admin port needs besides the configuration.
pub struct AdminOptions {
    /// The secret of the Admin service.
    pub token: Token,
    /// What `/metrics` shows.
    pub metrics: Recorded,
}

/// The admin port, open until [`stop`](Self::stop).
pub struct Admin {
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    listening: JoinHandle<()>,
    /// Stores audit entries until it is dropped.
    auditing: JoinSet<()>,
}

/// The address of the admin port, which answers once there is a broker: see [`Admin::start_at`].
#[derive(Debug)]
pub struct AdminAddress {
    listener: TcpListener,
    address: SocketAddr,
    provider: Option<OidcProvider>,
}

impl AdminAddress {
    /// Takes the configured address, and reads the files of `[admin.oidc]`.
    ///
    /// # Errors
    /// [`StartError::Listen`], or one of those files cannot be used.
    pub async fn take(config: &Config) -> Result<Self, StartError> {
        let bound = Self::bind(config).await?;
        let provider = OidcProvider::new(&config.admin.oidc)?;
        Ok(Self { provider, ..bound })
    }

    /// Takes the address for a port without a console.
    pub async fn bind(config: &Config) -> Result<Self, StartError> {
        let address = config.admin.listen;
        let failed = |error| StartError::Listen {
            key: "admin.listen",
            address,
            error,
        };
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Self {
            listener,
            address,
            provider: None,
        })
    }

    /// Opens the port with these routes, and with these certificates if `admin.tls` says so.
    pub fn serve(self, router: axum::Router, config: &Config, tls: Option<Arc<Tls>>) -> Admin {
        let Self { listener, address, .. } = self;
        let tls = tls.filter(|_| config.admin.tls);
        let (stop, stopped) = oneshot::channel();
        let connections = config.limits.admin_connections_max;
        let listening = tokio::spawn(listen(listener, router, tls, usize::from(connections), stopped));
        Admin {
            address,
            stop,
            listening,
            auditing: JoinSet::new(),
        }
    }
}

impl Admin {
    /// Opens the port in front of `broker`.
    ///
    /// # Errors
    /// [`StartError::Listen`].
    pub async fn start<B: Broker>(config: &Config, broker: Arc<B>, options: AdminOptions) -> Result<Self, StartError> {
        let address = AdminAddress::take(config).await?;
        Ok(Self::start_at(address, config, broker, options))
    }

    /// Has `broker` answer at an address that was taken before there was one.
    pub fn start_at<B: Broker>(at: AdminAddress, config: &Config, broker: Arc<B>, options: AdminOptions) -> Self {
        Self::start_dyn(at, config, broker, options)
    }

    /// As [`Self::start_at`], without compiling the broker's methods in the caller's crate.
    pub fn start_dyn(mut at: AdminAddress, config: &Config, broker: Arc<dyn DynBroker>, options: AdminOptions) -> Self {
        let (AdminOptions { token, metrics }, tls) = (options, broker.certificates());
        let service = AdminService::with_access(config, broker, Access::new(token, at.provider.take()));
        let router = http::router(Arc::new(http::Shared {
            service: service.clone(),
            hosts: config.admin.names(),
            metrics,
        }));
        let mut admin = at.serve(router, config, tls);
        admin.auditing.spawn(service.store_audit_entries());
        admin
    }

    /// Where it listens.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Takes no more requests, finishes those that are being answered, and closes the port.
    pub async fn stop(mut self) {
        let _ = self.stop.send(());
        let _ = self.listening.await;
        self.auditing.shutdown().await;
    }
}

/// The answers of one operation of the API, with the rights of the token and without a port, as for a simulated node.
///
/// # Errors
/// The operation's problem.
pub async fn operate(
    config: &Config,
    broker: Arc<dyn DynBroker>,
    options: AdminOptions,
    call: OperateRequest,
) -> Result<Vec<String>, Status> {
    let request = Request::builder().header(AUTHORIZATION, options.token.authorization());
    let request = request.body(()).map_err(|error| Status::internal(error.to_string()))?;
    let api = Api::new(Arc::new(http::Shared {
        service: AdminService::with_access(config, broker, Access::new(options.token, None)),
        hosts: Vec::new(),
        metrics: options.metrics,
    }));
    let replies = api.operate(request.into_parts().0, call).await?;
    replies.map_ok(|reply| reply.json).try_collect().await
}

/// Connections beyond `connections` wait in the system's queue until another ends.
async fn listen(
    listener: TcpListener,
    router: axum::Router,
    tls: Option<Arc<Tls>>,
    connections: usize,
    mut stopped: oneshot::Receiver<()>,
) {
    let permits = Arc::new(Semaphore::new(connections));
    let open = GracefulShutdown::new();
    loop {
        let permit = tokio::select! {
            _ = &mut stopped => break,
            permit = Arc::clone(&permits).acquire_owned() => permit,
        };
        let Ok(permit) = permit else { break };
        let accepted = tokio::select! {
            _ = &mut stopped => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((socket, _)) => {
                let connection = transport::serve(socket, router.clone(), tls.clone(), open.watcher());
                tokio::spawn(async move {
                    if let Err(error) = connection.await {
                        tracing::debug!(%error, "a connection of the admin port failed");
                    }
                    drop(permit);
                });
            }
            Err(error) => {
                // Most likely the process has no file descriptor left; asking again at once would not help.
                tracing::warn!(%error, "the admin port cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
    drop(listener);
    let _ = tokio::time::timeout(STOP_TIMEOUT, open.shutdown()).await;
}
