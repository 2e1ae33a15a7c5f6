//! The example of `gateways/README.md`, in the conversation that the page shows.

use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::timeout,
};

use crate::process::{PATIENCE, Place};

#[path = "../../../../gateways/frame/examples/lines.rs"]
#[allow(dead_code, unreachable_pub)]
mod lines;

const SECRET: &str = "a secret of the test";

#[tokio::test(flavor = "multi_thread")]
async fn the_smallest_gateway_holds_the_conversation_of_its_page() {
    let place = Place::new();
    let [accept, listen] = [5224, 7000].map(|port| format!("{}:{port}", place.ip));
    let _broker = place.start_with(&[
        &format!("--set=gateway.accept={accept}"),
        &format!("--set=gateway.secret={SECRET}"),
    ]);
    place
        .run(&["user", "add", "juliet@localhost", "--password", "wherefore"])
        .ok();
    lines::start("localhost", &accept, SECRET, &listen).unwrap();
    let (reader, mut writer) = TcpStream::connect(listen).await.unwrap().into_split();
    let mut replies = BufReader::new(reader).lines();
    let mut reply = async || timeout(PATIENCE, replies.next_line()).await.unwrap().unwrap();

    let (_, conversation) = include_str!("../../../../gateways/README.md")
        .split_once("```text\n")
        .unwrap();
    for line in conversation.lines().take_while(|line| *line != "```") {
        match line.split_at(2) {
            ("> ", request) => writer.write_all(format!("{request}\n").as_bytes()).await.unwrap(),
            (_, expected) => assert_eq!(reply().await.as_deref(), Some(expected)),
        }
    }
    place
        .run(&["user", "passwd", "juliet@localhost", "--password", "another one"])
        .ok();
    assert_eq!(reply().await, None);
}
