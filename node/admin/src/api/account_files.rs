//! Routes that import and export accounts as CSV.

use std::io::Cursor;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use heronry_proto::admin::{
    ExistingUsers, ExportedUser, ImportedUser, UserCountReply, UserImportRefusal, UserImportReply, UserImportRequest,
    UserListRequest,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{Csv, Download, Events, Operation, Problem, Query, accounts::Filter};
use crate::{
    Role::{Administrator, Operator},
    account_file::{self, Accounts, Blanks, Reading, writing},
    service::AdminService,
};

/// The largest file. It has three million passwords, or the keys of half a million accounts.
const FILE_BYTES_MAX: usize = 128 << 20;

/// Requests, and reports of the reader, that wait. Full: the file is not read.
const WAITING_MAX: usize = 8;

/// Lines that cannot be used in one event.
const REFUSALS_AT_ONCE: usize = 256;

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("POST /account-imports", "import_accounts", Operator, import, "Import accounts")
            .grpc(&["UserImport"])
            .details(
                "The body is a file as `heronry user import` reads it, such as one with the header `jid,password`, of \
                 128 MiB at most. Events tell the progress; the one with `done` has the sums. A line that is refused \
                 does not stop the others. The import ends when the caller hangs up, and may be repeated.",
            )
            .body_bytes_max(FILE_BYTES_MAX)
            .checks_domain(),
        Operation::new("GET /account-export", "export_accounts", Administrator, export, "Export accounts")
            .grpc(&["UserExport"])
            .details(
                "The CSV has keys, never passwords. It is for an import: a spreadsheet would evaluate a name such as \
                 `=1+1`.",
            )
            .checks_domain(),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct Importing {
    /// What happens to an account that exists. The default is `replace`.
    existing: Option<Existing>,
    /// Whether the file is only read. Then `created` counts the accounts that can be used.
    #[serde(default)]
    check: bool,
    /// The code page of a file that is neither UTF-8 nor UTF-16, such as `windows-1250`.
    encoding: Option<String>,
    /// Whether blanks around a password without quotes belong to it. Without this, such a line is refused.
    blanks: Option<Blanks>,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Existing {
    /// It gets the new roles and attributes. With new credentials its sessions end.
    Replace,
    /// It stays as it is.
    Keep,
    /// It stays as it is, and counts as refused.
    Refuse,
}

/// How far an import is. The numbers are sums since its beginning, and what they count is durable.
#[derive(Clone, Default, Serialize, JsonSchema)]
struct ImportProgress {
    /// Whether this is the last event, and every line has been answered.
    done: bool,
    /// The part of the file that has been read.
    bytes_read: u64,
    /// The size of the file.
    bytes: u64,
    created: u64,
    replaced: u64,
    /// Accounts that existed and are as they were.
    kept: u64,
    /// Accounts and lines that were refused.
    refused: u64,
    /// Those of them since the event before.
    refusals: Vec<RefusedLine>,
    /// The first line that is not UTF-8 and has been read as Windows-1252.
    guessed_encoding_at: Option<u64>,
    /// Sentences about ignored columns, and about clearances that are not among the domain's security labels.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// A line of a file that is not imported.
#[derive(Clone, Serialize, JsonSchema)]
struct RefusedLine {
    /// Its number, from 1.
    line: u64,
    /// The account, if the line could be read.
    jid: Option<String>,
    reason: String,
}

/// What the reader of the file or the broker tells.
#[derive(Default)]
struct Report {
    reply: UserImportReply,
    bytes_read: u64,
    guessed: Option<u64>,
    is_last: bool,
}

/// The reader of a file, on a thread of its own.
struct FileReader {
    admin: AdminService,
    accounts: Accounts,
    existing: ExistingUsers,
    /// `None` in a check.
    requests: Option<mpsc::Sender<Result<UserImportRequest, Status>>>,
    reports: mpsc::Sender<Result<Report, Status>>,
}

async fn import(
    admin: AdminService,
    Query(how): Query<Importing>,
    Csv(file): Csv,
) -> Result<Events<ImportProgress>, Problem> {
    let encoding = how.encoding.as_deref().map(account_file::encoding).transpose();
    let reading = Reading {
        encoding: encoding.map_err(Problem::invalid)?,
        blanks: how.blanks,
    };
    let bytes = file.len() as u64;
    let accounts = Accounts::new(Cursor::new(file), reading).map_err(Problem::invalid)?;
    let mut progress = ImportProgress {
        bytes,
        warnings: Vec::from_iter(accounts.warning()),
        ..ImportProgress::default()
    };
    let ((requests, requested), (reports, reported)) = (mpsc::channel(WAITING_MAX), mpsc::channel(WAITING_MAX));
    let reader = FileReader {
        admin: admin.clone(),
        accounts,
        existing: match how.existing {
            None | Some(Existing::Replace) => ExistingUsers::Replace,
            Some(Existing::Keep) => ExistingUsers::Keep,
            Some(Existing::Refuse) => ExistingUsers::Refuse,
        },
        requests: (!how.check).then_some(requests),
        reports,
    };
    tokio::task::spawn_blocking(move || reader.run());
    let replies = match how.check {
        true => stream::empty().boxed(),
        false => admin.import_accounts(ReceiverStream::new(requested).boxed()),
    };
    let replies = replies.map_ok(|reply| Report {
        reply,
        ..Report::default()
    });
    let last = Report {
        is_last: true,
        ..Report::default()
    };
    let all = stream::select(ReceiverStream::new(reported), replies).chain(stream::iter([Ok(last)]));
    Ok(Events::new(all.map_ok(move |report| progress.add(report))))
}

impl ImportProgress {
    /// Adds a report to the sums, and gives its event.
    fn add(&mut self, report: Report) -> Self {
        self.bytes_read = self.bytes_read.max(report.bytes_read);
        self.guessed_encoding_at = self.guessed_encoding_at.or(report.guessed);
        self.created += report.reply.created;
        self.replaced += report.reply.replaced;
        self.kept += report.reply.kept;
        self.warnings.extend(report.reply.warnings);
        self.refused += report.reply.refusals.len() as u64;
        let refusals = report.reply.refusals.into_iter().map(|refusal| RefusedLine {
            line: refusal.number,
            jid: super::non_empty(refusal.jid),
            reason: refusal.reason,
        });
        Self {
            done: report.is_last,
            refusals: refusals.collect(),
            ..self.clone()
        }
    }
}

impl FileReader {
    /// Reads until the file ends or the caller has gone.
    fn run(mut self) {
        loop {
            let (mut users, mut reply) = (Vec::new(), UserImportReply::default());
            let has_more = self.read_some(&mut users, &mut reply);
            if let Some(requests) = &self.requests {
                let existing = self.existing.into();
                // An import that has failed says why itself.
                if requests
                    .blocking_send(Ok(UserImportRequest {
                        users,
                        existing,
                        dry_run_users: Vec::new(),
                    }))
                    .is_err()
                {
                    return;
                }
            } else {
                self.check(users, &mut reply);
            }
            let report = Report {
                reply,
                bytes_read: self.accounts.bytes(),
                guessed: self.accounts.guessed(),
                is_last: false,
            };
            let is_heard = self.reports.blocking_send(Ok(report)).is_ok();
            match has_more {
                Ok(true) if is_heard => {}
                Ok(_) => return,
                Err(problem) => {
                    let sentence = format!("the file cannot be read to its end: {problem}");
                    let _ = self.reports.blocking_send(Err(Status::invalid_argument(sentence)));
                    return;
                }
            }
        }
    }

    /// Reads the accounts of one request; false at the end of the file.
    fn read_some(&mut self, users: &mut Vec<ImportedUser>, reply: &mut UserImportReply) -> Result<bool, String> {
        while users.len() < self.accounts.at_once() && reply.refusals.len() < REFUSALS_AT_ONCE {
            match self.accounts.read_next()? {
                Some(Ok(user)) => users.push(user),
                Some(Err(bad)) => reply.refusals.push(UserImportRefusal {
                    number: bad.line,
                    jid: String::new(),
                    reason: bad.problem,
                }),
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    fn check(&self, users: Vec<ImportedUser>, reply: &mut UserImportReply) {
        for ImportedUser { number, jid, .. } in users {
            match self.admin.account(&jid).map_err(|status| status.message().to_owned()) {
                Ok(_) => reply.created += 1,
                Err(reason) => reply.refusals.push(UserImportRefusal { number, jid, reason }),
            }
        }
    }
}

async fn export(admin: AdminService, Query(filter): Query<Filter>) -> Result<Download, Problem> {
    let request = UserListRequest::from(filter);
    let count = admin.count_accounts(request.clone()).await?;
    let header = as_csv(|file| file.write_record(writing::header(&count)));
    let pages = admin
        .export_accounts(request)
        .and_then(move |page| future::ready(lines(&page.users, &count)));
    Ok(Download {
        media_type: "text/csv; charset=utf-8",
        file_name: "accounts.csv".to_owned(),
        chunks: stream::iter([header]).chain(pages).boxed(),
    })
}

fn lines(users: &[ExportedUser], count: &UserCountReply) -> Result<Bytes, Status> {
    as_csv(|file| users.iter().try_for_each(|user| writing::write(user, count, file)))
}

fn as_csv(write: impl FnOnce(&mut csv::Writer<Vec<u8>>) -> csv::Result<()>) -> Result<Bytes, Status> {
    let mut file = csv::Writer::from_writer(Vec::new());
    write(&mut file).map_err(|error| Status::aborted(error.to_string()))?;
    let bytes = file.into_inner().map_err(|error| Status::internal(error.to_string()))?;
    Ok(bytes.into())
}
