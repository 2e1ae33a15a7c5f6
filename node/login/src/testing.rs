//! A web server for the tests of outside logins, which answers as a test says.

use std::sync::{Arc, Mutex};

use axum::{
    Router,
    http::{HeaderMap, StatusCode, Uri},
};
use tokio::net::TcpListener;

/// A provider or a hook.
#[derive(Clone, Default)]
pub(super) struct Mock {
    pub(super) url: String,
    /// The answer to every request; `None`: it hangs.
    answer: Arc<Mutex<Option<(u16, String)>>>,
    /// The path, the `Authorization` and the body of each request.
    requests: Arc<Mutex<Vec<[String; 3]>>>,
}

impl Mock {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            ..Self::default()
        };
        let served = mock.clone();
        let respond = move |uri: Uri, headers: HeaderMap, body: String| {
            let authorization = headers.get("authorization").map_or("", |it| it.to_str().unwrap());
            let request = [uri.path().to_owned(), authorization.to_owned(), body];
            served.requests.lock().unwrap().push(request);
            let mut answer = served.answer.lock().unwrap().clone();
            // The route of Kubernetes.
            if uri.path() == "/openid/v1/jwks" && !headers["accept"].to_str().unwrap().contains("jwk-set+json") {
                answer = Some((406, String::new()));
            }
            async move {
                match answer {
                    Some((status, body)) => (StatusCode::from_u16(status).unwrap(), [("location", "/moved")], body),
                    None => std::future::pending().await,
                }
            }
        };
        tokio::spawn(async move { axum::serve(listener, Router::new().fallback(respond)).await });
        mock
    }

    pub(super) fn answers(&self, status: u16, body: impl ToString) {
        *self.answer.lock().unwrap() = Some((status, body.to_string()));
    }

    /// The requests since the last call.
    pub(super) fn requests(&self) -> Vec<[String; 3]> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }
}
