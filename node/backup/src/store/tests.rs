use std::{collections::BTreeMap, fs};

use futures::TryStreamExt as _;
use heronry_broker::{
    account::management::AccountRow,
    tables::{Table, account_key},
};
use heronry_cluster::{Write, encode_writes};
use tempfile::TempDir;

use super::*;

const SECOND: u64 = 1_000_000;

/// A backup in a directory. The mark at each second writes that second into one row.
struct Written {
    directory: TempDir,
    store: Store,
    head: Head,
}

fn row(second: u64) -> Bytes {
    encode_writes(vec![Write::Put("row".into(), second.to_string().into())])
}

impl Written {
    /// Marks at 11 to 16 with a second base from 14 on, a gap, and marks at 31 and 32.
    async fn new(cluster: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path().to_str().unwrap(), &Backup::default()).unwrap();
        let head = Head {
            cluster: cluster.to_owned(),
            ..Head::default()
        };
        let mut written = Self { directory, store, head };
        for second in (10..=16).chain(30..=32) {
            written.add(second).await;
        }
        written
    }

    async fn add(&mut self, second: u64) {
        let mut head = self.head.next();
        if [11, 14, 31].contains(&second) {
            self.store.put_part(&self.head, 0, row(second - 1)).await.unwrap();
            (head.base, head.last_base) = (
                Some(Base {
                    after: self.head.number,
                    parts: 1,
                    time: 0,
                }),
                self.head.number,
            );
        }
        (head.reach, head.time, head.reach_time) = (head.number, second * SECOND, second * SECOND);
        self.head = if second.is_multiple_of(10) {
            self.head.next_series(second * SECOND)
        } else {
            head
        };
        self.store.append(&self.head, row(second)).await.unwrap();
    }

    /// A gap, and a mark whose base has these rows.
    async fn add_series(&mut self, rows: Vec<Write>) -> Head {
        let first = self.head.next_series(0);
        self.store.append(&first, Bytes::new()).await.unwrap();
        self.store.put_part(&first, 0, encode_writes(rows)).await.unwrap();
        self.head = first.next();
        self.head.base = Some(Base {
            after: first.number,
            parts: 1,
            time: 0,
        });
        self.store.append(&self.head, Bytes::new()).await.unwrap();
        self.head.clone()
    }

    /// The row at a time, or the error without the directory.
    async fn at(&self, seconds: f64) -> String {
        let read = async {
            let (mark, mut rows) = (self.store.mark(Some((seconds * 1e6) as u64)).await?, BTreeMap::new());
            self.store
                .replay(&mark)
                .try_concat()
                .await?
                .into_iter()
                .for_each(|write| write.apply_to(&mut rows));
            Ok(String::from_utf8_lossy(&rows[&b"row"[..]]).into_owned())
        };
        read.await
            .unwrap_or_else(|error: Error| error.to_string().replace(self.store.url(), ""))
    }

    async fn times(&self) -> Result<Vec<(u64, u64)>> {
        let times = self.store.check(|| ()).await?.times;
        assert_eq!(
            self.store.outline().await?.unwrap().1,
            times,
            "a list has the same times"
        );
        Ok(times
            .iter()
            .map(|it| (it.start() / SECOND, it.end() / SECOND))
            .collect())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

#[tokio::test]
async fn a_time_is_the_mark_before_it_unless_that_is_out_of_range_or_before_a_gap() {
    let written = Written::new("one").await;
    assert_eq!(written.times().await.unwrap(), [(11, 16), (31, 32)]);
    for (time, row) in [(11.0, "11"), (13.9, "13"), (16.0, "16"), (31.5, "31"), (32.0, "32")] {
        assert_eq!(written.at(time).await, row);
    }
    for time in [0.0, 10.5, 16.1, 30.5] {
        assert!(written.at(time).await.starts_with(" does not have 1970"), "{time}");
    }
    assert_eq!(
        written.at(33.0).await,
        " ends at 1970-01-01T00:00:32.000Z, before 1970-01-01T00:00:33.000Z: without --at, that end is restored"
    );
}

#[tokio::test]
async fn each_bad_object_is_named_and_no_time_gives_another_row() {
    let (written, other) = (Written::new("one").await, Written::new("other").await);
    let names = (2..=7)
        .chain([9])
        .map(segment_name)
        .chain([1, 4, 8].map(|after| part_name(after, 0)));
    for name in names {
        let (path, whole) = (written.path(&name), fs::read(written.path(&name)).unwrap());
        for bad in [
            None,
            Some(whole[..whole.len() - 1].to_vec()),
            fs::read(other.path(&name)).ok(),
        ] {
            bad.map_or_else(|| fs::remove_file(&path), |bad| fs::write(&path, bad))
                .unwrap();
            assert!(written.times().await.unwrap_err().to_string().contains(&name), "{name}");
            let mut restored = 0;
            for second in (11..=16).chain(31..=32) {
                let row = written.at(second as f64).await.parse::<u64>().ok();
                assert!(row.is_none_or(|row| row == second), "{name} {second}");
                restored += usize::from(row.is_some());
            }
            assert!((5..8).contains(&restored), "{name} {restored}");
            fs::write(&path, &whole).unwrap();
        }
    }
}

#[tokio::test]
async fn the_times_of_a_lost_base_are_not_listed_and_advice_fits_the_damage() {
    for (after, times, has_earlier) in [
        (1, [(14, 16), (31, 32)].as_slice(), false),
        (4, &[(11, 13), (31, 32)], true),
        (8, &[(11, 16)], true),
    ] {
        let written = Written::new("one").await;
        fs::remove_file(written.path(&part_name(after, 0))).unwrap();
        let listed = written.store.outline().await.unwrap().unwrap().1;
        assert_eq!(
            Vec::from_iter(listed.iter().map(|it| (it.start() / SECOND, it.end() / SECOND))),
            times
        );
        let problem = written.times().await.unwrap_err().to_string();
        assert_eq!(problem.contains("--without-later"), has_earlier, "{problem}");
    }
}

#[tokio::test]
async fn a_loss_is_no_damage_once_the_cluster_has_replaced_it() {
    let all = Vec::from_iter((1..=6).map(segment_name).chain([part_name(1, 0), part_name(4, 0)]));
    for (lost, times) in [
        (vec![part_name(4, 0)], [(11, 13), (31, 33)].as_slice()),
        (vec![segment_name(6)], &[(11, 13), (31, 33)]),
        (all, &[(31, 33)]),
    ] {
        let mut written = Written::new("one").await;
        for name in &lost {
            fs::remove_file(written.path(name)).unwrap();
        }
        assert!(written.times().await.is_err(), "{lost:?}");
        written.head.losses = vec![head::Loss { first: 5, last: 7 }];
        written.add(33).await;
        assert_eq!(written.times().await.unwrap(), times, "{lost:?}");
        let oldest = written.store.mark(Some(times[0].0 * SECOND)).await.unwrap();
        let later = crate::Later::find(&written.store, &oldest).await.unwrap();
        assert_eq!(later.has_gap, times.len() > 1, "{lost:?}");
    }
}

#[tokio::test]
async fn a_loss_excuses_no_other_object_and_nothing_before_the_new_base() {
    for (name, first, last) in [(segment_name(3), 5, 7), (part_name(8, 0), 9, 10)] {
        let mut written = Written::new("one").await;
        fs::remove_file(written.path(&name)).unwrap();
        written.head.losses = vec![head::Loss { first, last }];
        written.add(33).await;
        assert!(written.times().await.unwrap_err().to_string().contains(&name), "{name}");
    }
}

#[tokio::test]
async fn the_times_of_a_pause_are_neither_listed_nor_restored() {
    let mut written = Written::new("one").await;
    for (from, until) in [(35, 45), (46, 55)] {
        written.head.pause = Some(Pause {
            mark: written.head.number,
            from: from * SECOND,
            until: until * SECOND,
        });
        written.add(until).await;
        written.add(until + 1).await;
    }
    assert_eq!(written.times().await.unwrap(), [(11, 16), (31, 35), (45, 46), (55, 56)]);
    for (time, row) in [(35.0, "32"), (45.0, "45"), (45.5, "45"), (46.0, "46"), (55.5, "55")] {
        assert_eq!(written.at(time).await, row);
    }
    assert!(
        written
            .at(35.1)
            .await
            .ends_with("are 1970-01-01T00:00:35.000Z and 1970-01-01T00:00:45.000Z")
    );
    assert!(written.at(54.9).await.starts_with(" does not have"));
}

#[tokio::test]
async fn retention_leaves_the_kept_times_the_last_base_and_files_of_others() {
    let mut written = Written::new("one").await;
    fs::write(written.path("log/000000000/notes.txt"), "").unwrap();
    for (oldest, times) in [
        (13, &[(11, 16), (31, 32)][..]),
        (15, &[(14, 16), (31, 32)]),
        (99, &[(31, 32)]),
    ] {
        let floor = written.store.retain(&written.head, oldest * SECOND).await.unwrap();
        written.head = Head {
            floor,
            ..written.head.next()
        };
        written.store.append(&written.head, Bytes::new()).await.unwrap();
        written.store.retain(&written.head, 0).await.unwrap();
        assert_eq!(written.times().await.unwrap(), times);
    }
    let names = [
        segment_name(7),
        part_name(4, 0),
        segment_name(8),
        "log/000000000/notes.txt".to_owned(),
    ];
    assert_eq!(
        names.map(|name| written.path(&name).exists()),
        [false, false, true, true]
    );
}

#[tokio::test]
async fn a_segment_is_written_once_and_the_last_is_found_across_folders() {
    let written = Written::new("one").await;
    assert_eq!(
        written.store.append(&written.head, Bytes::new()).await,
        Err(Error::Overtaken)
    );
    for number in [999, 1000, 12_345] {
        written
            .store
            .append(
                &Head {
                    number,
                    ..Head::default()
                },
                Bytes::new(),
            )
            .await
            .unwrap();
        assert_eq!(written.store.last_number().await, Ok(number));
    }
}

#[tokio::test]
async fn a_token_that_went_in_a_gap_is_revoked_unless_its_account_went_too() {
    let account = |name: &str, created: u64| {
        let row = prost::Message::encode_to_vec(&AccountRow::new(created, created, &[]));
        Write::Put(account_key(Table::Account, name, &[]), row.into())
    };
    let token = |name: &str| Write::Put(account_key(Table::GatewayRecord, name, b"tokens\0t"), Bytes::new());
    let mut written = Written::new("one").await;
    let before = ["kept@x", "revoked@x", "removed@x", "replaced@x"].map(|name| [account(name, 0), token(name)]);
    let mark = written.add_series(before.concat()).await;
    let after = vec![
        account("kept@x", 0),
        token("kept@x"),
        account("revoked@x", 0),
        account("replaced@x", 1),
    ];
    written.add_series(after.clone()).await;
    written.add_series(after).await;
    let later = crate::Later::find(&written.store, &mark).await.unwrap();
    assert_eq!(later.in_words(), ["the token t of revoked@x was revoked"]);
    assert!(later.has_gap);
    let mark = written.head.clone();
    written.head.cluster = "successor".to_owned();
    written.add_series(Vec::new()).await;
    assert!(!crate::Later::find(&written.store, &mark).await.unwrap().has_gap);
}

#[tokio::test]
async fn a_single_backup_that_fails_leaves_no_parts() {
    let (files, place) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fs::write(files.path().join("rows"), "rows").unwrap();
    let store = Store::open(place.path().to_str().unwrap(), &Backup::default()).unwrap();
    store.upload(files.path()).await.unwrap();
    assert_eq!(store.upload(files.path()).await, Err(Error::Overtaken));
    // The index, and the parts of the first.
    assert_eq!(fs::read_dir(place.path().join("single")).unwrap().count(), 2);
    store.download(files.path()).await.unwrap();
}

#[test]
fn a_directory_that_systemd_protects_gets_advice() {
    let store = Store::open("/backups", &Backup::default()).unwrap();
    // EROFS
    let sentence = store.failed(&std::io::Error::from_raw_os_error(30)).to_string();
    assert!(sentence.ends_with("ReadWritePaths"), "{sentence}");
}

#[tokio::test]
async fn a_path_with_two_dots_is_resolved_at_its_first_use() {
    let place = tempfile::tempdir().unwrap();
    let url = format!("{}/link/../backup", place.path().display());
    let store = Store::open(&url, &Backup::default()).unwrap();
    assert!(matches!(store.last_number().await, Err(Error::Unavailable(_))));
    fs::create_dir_all(place.path().join("share/site")).unwrap();
    std::os::unix::fs::symlink("share/site", place.path().join("link")).unwrap();
    store.append(&Head::default().next(), Bytes::new()).await.unwrap();
    assert_eq!(store.last_number().await, Ok(1));
    assert!(place.path().join("share/backup").join(segment_name(1)).is_file());
}
