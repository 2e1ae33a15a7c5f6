//! The device SDK for C: `include/heronry.h` says what each call does and what it expects.
//!
//! Each client has a runtime of its own with one thread, and calls wait for it. Pointers are checked for null and texts for UTF-8; that they point
//! to what the header says is up to the caller.

mod event;
mod text;

use std::{ffi::c_char, net::SocketAddr, ptr::null_mut, time::Duration};

use heronry_client::{
    Client, IncomingRequest, Message, Options, Password, Presence, Server, Tls, Trust,
    jid::{BareJid, Jid},
    stanza::{Condition, StanzaError},
    xml::{Element, Limits},
};
use tokio::runtime::Runtime;

use self::{
    event::{Inbox, RawEvent},
    text::{borrowed, write_bounded},
};

/// `HERONRY_OK` and the others.
const OK: i32 = 0;
const TIMEOUT: i32 = 1;
const DISCONNECTED: i32 = 2;
const INVALID: i32 = 3;

/// `heronry_client`.
#[derive(Debug)]
pub struct RawClient {
    runtime: Runtime,
    client: Client,
    inbox: Inbox,
}

/// `heronry_options`.
#[repr(C)]
#[derive(Debug)]
pub struct RawOptions {
    account: *const c_char,
    password: *const c_char,
    resource: *const c_char,
    server: *const c_char,
    ca_file: *const c_char,
    features: *const c_char,
}

/// Logs in and says that the device is there.
///
/// # Safety
/// As `heronry.h` says: `options` points to options whose texts end with NUL, `error` is null or has room for `error_size` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn heronry_connect(
    options: *const RawOptions,
    error: *mut c_char,
    error_size: usize,
) -> *mut RawClient {
    // SAFETY: promised by the caller.
    let connected = unsafe { options.as_ref() }
        .ok_or_else(|| "no options".to_owned())
        // SAFETY: promised by the caller.
        .and_then(|options| unsafe { read_options(options) })
        .and_then(connect);
    match connected {
        Ok(client) => Box::into_raw(Box::new(client)),
        Err(sentence) => {
            // SAFETY: promised by the caller.
            unsafe { write_bounded(&sentence, error, error_size) };
            null_mut()
        }
    }
}

/// # Safety
/// Each text is null or ends with NUL.
unsafe fn read_options(options: &RawOptions) -> Result<Options, String> {
    let text = |name: &str, text: *const c_char| {
        // SAFETY: promised by the caller.
        let text = unsafe { borrowed(text) };
        text.map_err(|()| format!("{name} is not UTF-8"))
    };
    let account = text("account", options.account)?.ok_or("an account is needed")?;
    let account = BareJid::parse(account).map_err(|error| format!("{account} is no account: {error}"))?;
    let password = text("password", options.password)?.ok_or("a password is needed")?;
    let password = Password::new(password).map_err(|error| format!("the password cannot be used: {error}"))?;
    let mut read = Options::device(account, password);
    if let Some(resource) = text("resource", options.resource)? {
        read = read.resource(resource);
    }
    if let Some(server) = text("server", options.server)? {
        let address = server.parse::<SocketAddr>().map(Server::Address);
        let server = address
            .or_else(|_| server.parse())
            .map_err(|error| format!("{server} is no server: {error}"))?;
        read = read.server(server);
    }
    if let Some(file) = text("ca_file", options.ca_file)? {
        let pem = std::fs::read(file).map_err(|error| format!("{file} cannot be read: {error}"))?;
        let trust = Trust::certificates(&pem).map_err(|error| format!("{file}: {error}"))?;
        read = read.tls(Tls::Any(trust));
    }
    if let Some(features) = text("features", options.features)? {
        read = read.features(features.split_whitespace());
    }
    Ok(read)
}

fn connect(options: Options) -> Result<RawClient, String> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("heronry")
        .enable_all()
        .build()
        .map_err(|error| format!("no thread can be started: {error}"))?;
    let connected = runtime.block_on(async {
        let (client, events) = Client::connect(options).await.map_err(|error| error.to_string())?;
        let requests = client.requests();
        let there = client.set_presence(&Presence::available()).await;
        there.map_err(|error| error.to_string())?;
        Ok::<_, String>((client, Inbox::new(events, requests)))
    });
    let (client, inbox) = connected?;
    Ok(RawClient { runtime, client, inbox })
}

/// Sends a chat message.
///
/// # Safety
/// `client` is of `heronry_connect` and not closed; the texts end with NUL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn heronry_send(client: *const RawClient, to: *const c_char, body: *const c_char) -> i32 {
    // SAFETY: promised by the caller.
    let (Some(client), Ok(Some(to)), Ok(Some(body))) = (unsafe { (client.as_ref(), borrowed(to), borrowed(body)) })
    else {
        return INVALID;
    };
    let Ok(to) = Jid::parse(to) else { return INVALID };
    let sent = client
        .runtime
        .block_on(client.client.send(Message::chat(to, body).to_stanza()));
    match sent {
        Ok(()) => OK,
        Err(heronry_client::SendError::TooLong) => INVALID,
        Err(_) => DISCONNECTED,
    }
}

/// Waits until the server has everything that was sent.
///
/// # Safety
/// `client` is of `heronry_connect` and not closed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn heronry_flush(client: *const RawClient) -> i32 {
    // SAFETY: promised by the caller.
    let Some(client) = (unsafe { client.as_ref() }) else {
        return INVALID;
    };
    match client.runtime.block_on(client.client.flush()) {
        Ok(()) => OK,
        Err(_) => DISCONNECTED,
    }
}

/// The next event.
///
/// # Safety
/// `client` is of `heronry_connect` and not closed, and no other thread is in this call; `event` points to room for one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn heronry_next(client: *mut RawClient, timeout_ms: i32, event: *mut RawEvent) -> i32 {
    // SAFETY: promised by the caller.
    let (Some(client), false) = (unsafe { client.as_ref() }, event.is_null()) else {
        return INVALID;
    };
    // A negative time is for ever.
    let timeout = u64::try_from(timeout_ms).ok().map(Duration::from_millis);
    match client.runtime.block_on(client.inbox.next(timeout)) {
        Ok(next) => {
            // SAFETY: promised by the caller.
            unsafe { event.write(next) };
            OK
        }
        Err(code) => code,
    }
}

/// Answers a request.
///
/// # Safety
/// `request` is of an event and not answered; `payload` is null or ends with NUL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn heronry_reply(request: *mut IncomingRequest, payload: *const c_char) -> i32 {
    if request.is_null() {
        return INVALID;
    }
    // SAFETY: promised by the caller: it came from `Box::into_raw` and is used once.
    let request = unsafe { Box::from_raw(request) };
    // SAFETY: promised by the caller.
    let payload = unsafe { borrowed(payload) };
    let payload = payload.map(|xml| {
        xml.map(|xml| Element::parse(xml, &Limits::after_auth().of_any_size()))
            .transpose()
    });
    match payload {
        Ok(Ok(payload)) => {
            request.reply(payload.as_ref());
            OK
        }
        _ => {
            request.refuse(&StanzaError::internal_server_error());
            INVALID
        }
    }
}

/// Refuses a request.
///
/// # Safety
/// As `heronry_reply`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn heronry_refuse(request: *mut IncomingRequest, condition: *const c_char) {
    if request.is_null() {
        return;
    }
    // SAFETY: promised by the caller: it came from `Box::into_raw` and is used once.
    let request = unsafe { Box::from_raw(request) };
    // SAFETY: promised by the caller.
    let name = unsafe { borrowed(condition) }.ok().flatten();
    let condition = Condition::ALL
        .iter()
        .copied()
        .find(|condition| Some(condition.name()) == name);
    request.refuse(&condition.unwrap_or(Condition::UndefinedCondition).into());
}

/// Ends the session and frees the client.
///
/// # Safety
/// `client` is null, or of `heronry_connect` and not closed, and no other thread uses it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn heronry_close(client: *mut RawClient) {
    if !client.is_null() {
        // SAFETY: promised by the caller: it came from `Box::into_raw` and is closed once.
        let client = unsafe { Box::from_raw(client) };
        client.runtime.block_on(client.client.close());
    }
}
