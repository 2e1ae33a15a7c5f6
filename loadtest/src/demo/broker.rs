//! The broker of the demo: where it listens, and the few requests to its admin API.

use std::{env, fs, io, net::SocketAddr, path::Path, time::Duration};

use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

/// How long a request may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// The longest answer that is read.
const ANSWER_BYTES_MAX: u64 = 16 << 20;

const JSON: &str = "application/json";
const TOML: &str = "application/toml";

/// What `heronry run --try` leaves in its data directory.
#[derive(Deserialize)]
pub(super) struct Broker {
    pub(super) domain: String,
    /// That of the demo account, which the fleet's accounts get too.
    pub(super) password: String,
    pub(super) c2s: Option<SocketAddr>,
    pub(super) mqtt: Option<SocketAddr>,
    admin: SocketAddr,
    admin_scheme: String,
    #[serde(skip)]
    token: String,
}

impl Broker {
    /// The broker that has been started with `--try` in a data directory.
    pub(super) fn find(data: &Path) -> anyhow::Result<Self> {
        let read = |name: &str| {
            let path = data.join(name);
            fs::read_to_string(&path).map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => anyhow::anyhow!(
                    "no broker has been started with `heronry run --try` in {}: start one, or name its directory with --data DIR",
                    data.display()
                ),
                _ => anyhow::anyhow!("{} cannot be read: {error}", path.display()),
            })
        };
        let mut broker: Self = serde_json::from_str(&read("try.json")?).context("try.json is damaged")?;
        ensure!(
            broker.admin_scheme == "http",
            "the demo needs an admin port without TLS"
        );
        let token = env::var("HERONRY_ADMIN_TOKEN").ok().filter(|it| !it.trim().is_empty());
        broker.token = token.map_or_else(|| read("admin.token"), Ok)?.trim().to_owned();
        Ok(broker)
    }

    /// Applies a file if that replaces nothing. Returns whether the broker is as it says.
    pub(super) async fn add(&self, file: &str) -> anyhow::Result<bool> {
        let diff = self.post("apply/diff", TOML, file).await?;
        let mut changes = diff["changes"].as_array().into_iter().flatten();
        let only_adds = changes.all(|change| change["action"] == "add");
        if only_adds {
            self.post("apply", TOML, file).await?;
        }
        Ok(only_adds)
    }

    /// Makes an account, unless there is one.
    pub(super) async fn add_account(&self, account: &str, role: &str, site: &str) -> anyhow::Result<()> {
        let attributes = json!({ "site": site });
        let new = json!({ "jid": account, "password": self.password, "roles": [role], "attributes": attributes });
        self.make("accounts", &new).await
    }

    /// Makes something, unless an earlier run has made it or, as with a claim, used it up.
    pub(super) async fn make(&self, path: &str, new: &Value) -> anyhow::Result<()> {
        match self.request("POST", path, JSON, &new.to_string()).await? {
            (200..300 | 409, _) => Ok(()),
            (404, _) if path == "thing-claims" => Ok(()),
            (_, problem) => bail!("the broker refuses /api/v1/{path}: {}", problem["detail"]),
        }
    }

    /// Whether the broker has this list, and nothing in it.
    pub(super) async fn lists_nothing(&self, path: &str) -> anyhow::Result<bool> {
        Ok(self.request("GET", path, JSON, "").await?.1["items"] == json!([]))
    }

    /// Bans a network for an hour.
    pub(super) async fn ban(&self, network: &str) -> anyhow::Result<()> {
        let ban = json!({ "networks": [network], "seconds": 3600 });
        self.post("bans", JSON, &ban.to_string()).await.map(drop)
    }

    async fn post(&self, path: &str, media_type: &str, body: &str) -> anyhow::Result<Value> {
        let (status, answer) = self.request("POST", path, media_type, body).await?;
        ensure!(status < 300, "the broker refuses /api/v1/{path}: {}", answer["detail"]);
        Ok(answer)
    }

    /// The status of a request, and its JSON if it has any. With HTTP/1.0 the answer ends with the connection.
    async fn request(&self, method: &str, path: &str, media_type: &str, body: &str) -> anyhow::Result<(u16, Value)> {
        let Self { admin, token, .. } = self;
        let request = format!(
            "{method} /api/v1/{path} HTTP/1.0\r\nHost: {admin}\r\nAuthorization: Bearer {token}\r\n\
             Content-Type: {media_type}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let exchange = async {
            let (mut stream, mut answer) = (TcpStream::connect(admin).await?, String::new());
            stream.write_all(request.as_bytes()).await?;
            stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer).await?;
            let (head, body) = answer.split_once("\r\n\r\n").context("no answer in plain HTTP")?;
            let status = head.split(' ').nth(1).unwrap_or_default().parse::<u16>()?;
            anyhow::Ok((status, serde_json::from_str::<Value>(body).unwrap_or_default()))
        };
        let answer = timeout(PATIENCE, exchange)
            .await
            .unwrap_or_else(|late| Err(late.into()));
        answer.with_context(|| format!("asking the broker at {admin}, which `heronry run --try` starts"))
    }
}
