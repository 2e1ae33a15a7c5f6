//! Several rows for a record, and tables of latest values.

use super::*;
use crate::Source;

#[tokio::test]
async fn the_rows_of_a_list_are_written_together_and_once() {
    let server = Server::start().await;
    server
        .sql("create table list (n integer check (n > 0), heronry_id text)")
        .await;
    let mut sink = server.sink("list", "n=each");
    sink.context.settings.each = Some(Source::Payload);
    let (records, rows) = (
        stream(["[1,1,2]", "[3]", "[4,0,5]", "[6,7]"]),
        "select n from list order by heronry_id",
    );
    assert_has(&sink.run(&records).await.unwrap().concat(), "3: ");
    sink.run(&records).await.unwrap();
    assert_eq!(server.sql(rows).await, "1 1 2 3 6 7");

    // A seek writes just what is missing.
    server
        .sql("alter table list drop constraint list_n_check; delete from list where n = 2")
        .await;
    sink.context.generation = 2;
    sink.run(&records).await.unwrap();
    assert_eq!(server.sql(rows).await, "1 1 2 3 4 0 5 6 7");

    // A whole number is not rounded, as a float is.
    server.sql("create table counts (n real)").await;
    let rejected = server
        .sink("counts", "n:integer=payload")
        .run(&stream(["16777217"]))
        .await;
    assert_has(&rejected.unwrap()[0], "real would round");
}

#[tokio::test]
async fn an_upsert_keeps_the_newest_row_in_whatever_order_records_come() {
    let server = Server::start().await;
    // Device, time, counter and value.
    let records = stream([
        r#"[["a", 20, 10, "counted"], ["b", 5, 1, "first"], ["b", 5, 1, "b"]]"#,
        r#"[["a", 30, 2, "tied"]]"#,
        r#"[["a", 30, 3, "timed"]]"#,
        r#"[["a", 10, 9, "arrived"]]"#,
    ]);
    let sink = |table: &str, newest_by: Option<&str>| {
        let mut sink = server.sink(table, "d:text=each/0 at:time=each/1 n=each/2 v:text=each/3 time");
        let settings = &mut sink.context.settings;
        (settings.each, settings.upsert) = (Some(Source::Payload), vec!["d".to_owned()]);
        settings.newest_by = newest_by.map(str::to_owned);
        sink
    };
    for (newest_by, expected) in [(None, "timed"), (Some("n"), "counted"), (Some("time"), "arrived")] {
        // The batches, by the indexes of their records.
        for batches in ["0123", "3210", "3 2 1 0", "0 1 2 3 1 0", "1 1 1 2301"] {
            let table = format!("{expected}{}", batches.replace(' ', "_"));
            let mut target = sink(&table, newest_by).open().await.unwrap();
            for indexes in batches.split(' ') {
                let some = indexes.bytes().map(|digit| records[usize::from(digit - b'0')].clone());
                assert_eq!(target.write(&batch(some)).await.unwrap().rejected, []);
            }
            let rows = server.sql(&format!("select v from {table} order by d")).await;
            assert_eq!(rows, format!("{expected} b"), "{batches}");
        }
    }

    let future = stream([r#"[["a", 90000, 1, "future"]]"#, r#"[["a", 1, 1, "now"]]"#]);
    assert_has(&sink("", None).run(&future).await.unwrap()[0], "more than a day ahead");
    assert_eq!(server.sql("select v from heronry_latest").await, "now");
    assert_has(
        &sink("texts", Some("v")).problem(&records).await,
        "neither times nor numbers",
    );

    // A table of the user's own is told what it lacks.
    server
        .sql("create table own (d text, n integer); insert into own values ('d1', 0)")
        .await;
    let mut own = server.sink("own", "d=topic.2 n=payload");
    own.context.settings.upsert = vec!["d".to_owned()];
    assert_has(&own.problem(&[]).await, "add the text column heronry_id");
    server.sql("alter table own add heronry_id text").await;
    let advice = probe(own.context.clone()).await.unwrap_err().0;
    server.sql(advice.split_once(": ").unwrap().1).await;
    own.run(&numbers(12)).await.unwrap();
    assert_eq!(server.sql("select d, n from own").await, "d1|12");
}
