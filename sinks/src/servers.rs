//! Test support: other projects' servers, each on an address of its own on the loopback interface.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicU8, Ordering},
    time::{Duration, Instant},
};

/// How long a test waits for what has to happen.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// A process that ends with the test.
pub(crate) struct Server(Child);

impl Server {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    }

    /// Starts a script of the repository with the packages of a list.
    pub(crate) fn python(requirements: &str, script: &str, arguments: &[&str]) -> Self {
        let python = tool("venv.sh", requirements);
        Self::start(Command::new(python.trim()).arg(in_repository(script)).args(arguments))
    }

    /// Waits until it takes connections.
    pub(crate) fn listening(mut self, address: SocketAddr) -> Self {
        let began = Instant::now();
        while TcpStream::connect(address).is_err() {
            assert!(self.0.try_wait().unwrap().is_none() && began.elapsed() < PATIENCE);
            std::thread::sleep(Duration::from_millis(10));
        }
        self
    }

    /// The next line that it prints. It prints no other before it is asked again.
    pub(crate) fn line(&mut self) -> String {
        let mut lines = BufReader::new(self.0.stdout.as_mut().unwrap()).lines();
        lines.next().unwrap().unwrap()
    }

    /// Its answer to a line.
    pub(crate) fn ask(&mut self, line: &str) -> String {
        writeln!(self.0.stdin.as_mut().unwrap(), "{line}").unwrap();
        self.line()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// A free port, on an IP address that no other test has.
pub(crate) fn address() -> SocketAddr {
    static TAKEN: AtomicU8 = AtomicU8::new(2);
    let [.., high, low] = std::process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, high, low, TAKEN.fetch_add(1, Ordering::Relaxed));
    TcpListener::bind((ip, 0)).unwrap().local_addr().unwrap()
}

/// Installs a Debian package unless it is there.
pub(crate) fn install(package: &str) {
    tool("install-servers.sh", package);
}

/// Writes a file with a key and a self-signed certificate for an address.
pub(crate) fn certify(address: SocketAddr, file: &Path) {
    let made = rcgen::generate_simple_self_signed([address.ip().to_string()]).unwrap();
    std::fs::write(file, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
}

fn in_repository(path: &str) -> PathBuf {
    Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap())
        .join("..")
        .join(path)
}

fn tool(name: &str, argument: &str) -> String {
    let mut command = Command::new(in_repository("tools").join(name));
    let output = command.arg(argument).stderr(Stdio::inherit()).output().unwrap();
    assert!(output.status.success(), "{name} has failed");
    String::from_utf8(output.stdout).unwrap()
}
