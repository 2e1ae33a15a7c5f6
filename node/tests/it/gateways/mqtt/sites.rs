//! Readings on their way into PostgreSQL: from a site through the centre, and from two copies of one broker.

use super::*;
use crate::proxy::Proxy;

/// Prints the URL of a new PostgreSQL, and then the first value of each query on its input.
const POSTGRES: &str = "
import socket, sys, postgres
with socket.create_server(('127.0.0.1', 0)) as free: port = free.getsockname()[1]
with postgres.Postgres(port) as server:
    server.query('create table readings (id text, time timestamptz, account text, origin text, n int)')
    print(server.url, flush=True)
    for line in sys.stdin: print(server.query(line)[0][0], flush=True)";

const POLICY: &str = "[[rule]]\nwho = ['romeo']\nallow = ['publish']\ntopics = ['t/#', '$relay']";

struct Postgres {
    process: std::process::Child,
    answers: std::io::Lines<BufReader<std::process::ChildStdout>>,
    url: String,
}

impl Postgres {
    fn start() -> Self {
        let mut command = Command::new("python3");
        command
            .args(["-Bc", POSTGRES])
            .current_dir(format!("{INTEROP}/../../../loadtest/compare"));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut answers = BufReader::new(process.stdout.take().unwrap()).lines();
        let url = answers.next().unwrap().unwrap();
        Self { process, answers, url }
    }

    fn select(&mut self, what: &str) -> String {
        writeln!(self.process.stdin.as_mut().unwrap(), "select {what} from readings").unwrap();
        self.answers.next().unwrap().unwrap()
    }
}

fn run(place: &Place, line: &str) {
    place.run(&Vec::from_iter(line.split(' '))).ok();
}

#[test]
fn a_broker_on_a_copy_of_the_disk_makes_the_original_skip_no_reading() {
    let (mut postgres, original, copy) = (Postgres::start(), Place::new(), Place::new());
    let broker = original.start();
    run(&original, "stream add all --topics t/#");
    let sink = "--stream all --table readings --column id --column n=/n";
    run(&original, &format!("sink add db {sink} --to {}", postgres.url));
    let mut reach = |n: u32| {
        until("a reading is a row", || {
            postgres.select(&format!("bool_or(n = {n})")) == "t"
        });
    };
    run(&original, r#"publish t/1 {"n":1}"#);
    reach(1);
    run(&original, "sink pause db");
    run(&original, r#"publish t/1 {"n":2}"#);
    broker.end_with("TERM", PATIENCE);
    let mut copying = Command::new("cp");
    assert!(
        copying
            .arg("-aT")
            .args([original.data(), copy.data()])
            .status()
            .unwrap()
            .success()
    );

    let _brokers = (original.start(), copy.start());
    run(&original, r#"publish t/1 {"n":3}"#);
    run(&copy, r#"publish t/1 {"n":4}"#);
    run(&copy, "sink resume db");
    reach(4);
    run(&original, "sink resume db");
    run(&original, r#"publish t/1 {"n":5}"#);
    reach(5);
    assert_eq!(postgres.select("string_agg(n::text, ' ' order by n)"), "1 2 3 4 5");
    assert!(postgres.process.wait().unwrap().success());
}

#[test]
fn each_reading_is_one_row_with_its_time_while_the_link_is_cut_and_both_ends_are_killed() {
    let mut postgres = Postgres::start();
    let url = postgres.url.clone();
    let mut select = |what: &str| postgres.select(what);
    let ((site, at_site), (centre, at_centre)) = (start(place()), start(place()));
    fs::write(centre.directory.path().join("policy.toml"), POLICY).unwrap();
    run(&centre, "policy apply policy.toml");
    run(&centre, "stream add all --topics t/#");
    run(&site, "stream add all --topics t/#");
    let columns = ["id", "time", "account", "origin=property.heronry-origin-id", "n=/n"].join(" --column ");
    run(
        &centre,
        &format!("sink add db --stream all --to {url} --table readings --column {columns}"),
    );
    let device = "import os, paho.mqtt.publish as p; p.multiple([('t/1', '{\"n\": %d}' % n, n % 2) for n in range(200)], \
                  os.environ['HOST'], auth={'username': 'juliet', 'password': 'wherefore'})";
    ended(
        Command::new(python())
            .args(["-c", device])
            .env("HOST", site.ip.to_string())
            .output()
            .unwrap(),
    )
    .ok();
    let published = select("now(), count(*)");

    let threads = tokio::runtime::Runtime::new().unwrap();
    let link = threads.block_on(Proxy::start((centre.ip, 1883).into()));
    run(
        &site,
        &format!(
            "sink add up --stream all --rate 40 --to mqtt://romeo:wherefore@{}",
            link.address()
        ),
    );
    let mut reach = |n: u32| until("a reading is a row", || select(&format!("max(n) >= {n}")) == "t");
    reach(10);
    link.cut();
    reach(50);
    at_site.end_with("KILL", PATIENCE);
    let _site = site.start();
    reach(120);
    at_centre.end_with("KILL", PATIENCE);
    let _centre = centre.start();
    reach(199);
    let counts = "count(*), count(distinct n), count(distinct origin), max(account)";
    assert_eq!(
        select(&format!("({counts}, max(time) < '{published}')")),
        "(200,200,200,juliet@localhost,t)"
    );
    assert!(postgres.process.wait().unwrap().success());
}
