//! A runner whose shards fail, in virtual time.

use std::sync::Mutex;

use heronry_broker::link::{
    mqtt::Message,
    streams::{Answer, ConsumerFigures, Era, Page, PartFigures, Request},
};

use super::*;

/// Two shards with a part each. A part's end moves each second, by records that the sink's filter leaves out.
#[derive(Default)]
struct Two {
    silent: Mutex<Option<u32>>,
    committed: Mutex<[u64; 2]>,
}

fn lease(is_running: bool) -> Lease {
    let mut definition = SinkDefinition::default();
    (definition.stream.parts, definition.stream.eras) = (
        2,
        vec![Era {
            parts: 2,
            shards: 2,
            first: 0,
        }],
    );
    (definition.sink.settings, definition.sink.is_trusted) = (r#"{"to": "http://127.0.0.1"}"#.to_owned(), true);
    Lease {
        definition: (!is_running).then_some(definition),
        ..Lease::default()
    }
}

impl Shards for Two {
    fn ask(&self, part: u32, request: Request) -> BoxFuture<'_, Result<Answer, Problem>> {
        Box::pin(async move {
            if *self.silent.lock().unwrap() == Some(part) {
                return Err(Problem("no majority".to_owned()));
            }
            let (mut answer, position) = (Answer::default(), self.committed.lock().unwrap()[part as usize]);
            match request.what.unwrap() {
                What::Renew(renewal) => answer.leases.push(lease(!renewal.running.is_empty())),
                What::Figures(_) => {
                    let consumers = vec![ConsumerFigures {
                        position,
                        ..ConsumerFigures::default()
                    }];
                    answer.figures.push(PartFigures {
                        part,
                        consumers,
                        ..PartFigures::default()
                    });
                }
                What::Read(read) => {
                    sleep(Duration::from_secs(1)).await;
                    answer.page = Some(Page {
                        through: read.after + 1,
                        parts: 2,
                        ..Page::default()
                    });
                }
                What::Commit(commit) => self.committed.lock().unwrap()[part as usize] = position.max(commit.through),
                _ => {}
            }
            Ok(answer)
        })
    }

    fn publish(&self, _: String, _: String, _: Vec<Message>) -> BoxFuture<'_, Result<Vec<String>, Problem>> {
        unreachable!("the target is no bridge")
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_without_a_majority_stalls_only_its_own_part() {
    let (shards, wanted) = (Arc::<Two>::default(), watch::Sender::new(true));
    let runner = Runner::new("one".to_owned(), shards.clone(), &Config::default());
    tokio::spawn(runner.run(wanted.subscribe(), CancellationToken::new()));
    for silent in [None, Some(1), None, Some(0), None] {
        *shards.silent.lock().unwrap() = silent;
        sleep(Duration::from_secs(40)).await;
        let before = *shards.committed.lock().unwrap();
        sleep(Duration::from_secs(20)).await;
        let after = *shards.committed.lock().unwrap();
        let have_moved = [0, 1].map(|part| after[part] > before[part]);
        assert_eq!(have_moved, [0, 1].map(|part| silent != Some(part)), "{silent:?}");
    }
}
