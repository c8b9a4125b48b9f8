//! Background writers and readers that keep a cluster busy during faults, and fill a write log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::client::Client;
use crate::command::Command;
use crate::response::{Effect, effect};
use crate::write_log::{Token, WriteLog};

/// How long a writer goes on trying after it was told to stop.
const FINISH_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
const REQUEST_PAUSE: Duration = Duration::from_millis(10);
/// The number of appends that count as progress.
const PROGRESS_STEP: usize = 100;
/// Tasks that call the client library, and the keys that they share.
const CALLERS: u32 = 4;
const CALLERS_KEYS: u32 = 64;

/// The size of a workload.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// Tasks that append, each one token at a time.
    pub writers: u32,
    /// Tasks that put values under unique keys and never retry.
    pub put_writers: u32,
    /// Tasks that read what is appended to.
    pub readers: u32,
    /// The number of keys that are appended to. If it equals `writers`, each writer has its own
    /// key, so that a stalled group does not block the writers of other groups.
    pub keys: u32,
}

/// Tasks that write to a cluster and read from it, and the write log they keep.
#[derive(Debug)]
pub struct Workload {
    write_log: Arc<WriteLog>,
    stop: Arc<AtomicBool>,
    tasks: JoinSet<()>,
}

/// What all tasks share.
#[derive(Clone, Debug)]
struct Shared {
    // The clients that writers use.
    writer_clients: Arc<[Client]>,
    // The clients that put writers and readers use.
    other_clients: Arc<[Client]>,
    write_log: Arc<WriteLog>,
    stop: Arc<AtomicBool>,
    keys: u32,
    own_keys: bool,
}

impl Workload {
    /// Starts the tasks. Each begins at another client and goes to the next one when
    /// it gets no response.
    pub fn start(clients: Vec<Client>, collection: &str, size: Size) -> Self {
        Self::start_apart(clients.clone(), clients, collection, size)
    }

    /// Like [`Self::start`], but put writers and readers use different clients than writers.
    pub fn start_apart(
        writer_clients: Vec<Client>,
        other_clients: Vec<Client>,
        collection: &str,
        size: Size,
    ) -> Self {
        let write_log = Arc::new(WriteLog::new(collection));
        let stop = Arc::new(AtomicBool::new(false));
        let shared = Shared {
            writer_clients: writer_clients.into(),
            other_clients: other_clients.into(),
            write_log: Arc::clone(&write_log),
            stop: Arc::clone(&stop),
            keys: size.keys,
            own_keys: size.keys == size.writers,
        };
        let mut tasks = JoinSet::new();
        for writer in 0..size.writers {
            tasks.spawn(append(shared.clone(), writer));
        }
        for put_writer in 0..size.put_writers {
            tasks.spawn(put_once(shared.clone(), put_writer));
        }
        for reader in 0..size.readers {
            tasks.spawn(read(shared.clone(), reader));
        }
        Self { write_log, stop, tasks }
    }

    /// Starts a few tasks that append and read with the client library, as an application
    /// does. A call that fails is a broken promise.
    pub fn without_failures(library: &client::Client, collection: &str) -> Self {
        let (write_log, stop) = (Arc::new(WriteLog::new(collection)), Arc::default());
        let caller = |n| call(library.clone(), Arc::clone(&write_log), Arc::clone(&stop), n);
        Self { tasks: (0..CALLERS).map(caller).collect(), write_log, stop }
    }

    /// The write log that the tasks fill.
    pub fn write_log(&self) -> &WriteLog {
        &self.write_log
    }

    /// Waits until `more` further appends were acknowledged.
    ///
    /// The limit applies to each hundred appends, so that a long wait needs no faster machine
    /// than a short one. Writers that stall, or time out before most appends, still exceed it.
    pub async fn wait_acknowledged(&self, more: usize, limit: Duration) {
        let goal = self.write_log.count() + more;
        while self.write_log.count() < goal {
            let next = goal.min(self.write_log.count() + PROGRESS_STEP);
            crate::deadline::until("progress of the writers", limit, async || {
                let count = self.write_log.count();
                if count >= next {
                    return Ok(());
                }
                Err(format!("{count} of {next}, last failure: {}", self.write_log.last_failure()))
            })
            .await;
        }
    }

    /// Lets every task finish what it is at, and returns the write log.
    pub async fn finish(mut self) -> Arc<WriteLog> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended.expect("a task of the workload panicked");
        }
        self.write_log
    }
}

impl Shared {
    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn other(&self, turn: usize) -> &Client {
        client(&self.other_clients, turn)
    }

    fn key(&self, of: u32, number: u32) -> String {
        if self.own_keys {
            return format!("key-{}", of % self.keys);
        }
        // Every writer visits all keys, each in an order of its own.
        let step = (of * 2 + 1) % self.keys;
        format!("key-{}", (of + number.wrapping_mul(step.max(1))) % self.keys)
    }
}

fn client(clients: &[Client], turn: usize) -> &Client {
    clients.get(turn % clients.len()).expect("there is a client")
}

async fn append(shared: Shared, writer: u32) {
    let mut turn = writer as usize;
    let mut number = 0;
    while !shared.stopped() {
        let (key, token) = (shared.key(writer, number), Token { writer, number });
        shared.write_log.attempt(&key, token);
        let id = format!("{}-{}", shared.write_log.collection(), token.text());
        let command = Command::append(shared.write_log.collection(), &key, &token.text()).id(id);
        if !append_until_acknowledged(&shared, &mut turn, &key, token, &command).await {
            return;
        }
        number += 1;
    }
}

/// Sends the command through one node after the other. Gives up some time after the stop.
async fn append_until_acknowledged(
    shared: &Shared,
    turn: &mut usize,
    key: &str,
    token: Token,
    command: &Command,
) -> bool {
    let mut give_up = None;
    for sent in 1.. {
        let reply = client(&shared.writer_clients, *turn).send(command).await;
        match &reply {
            Ok(response) if response.status == 200 => {
                let group = response.group().unwrap_or_default();
                shared.write_log.acknowledged(key, token, group, sent);
                return true;
            }
            Ok(response) if response.status < 429 => {
                let (status, text) = (response.status, response.text());
                shared.write_log.broken(format!("append {}: {status} {text}", token.text()));
                return false;
            }
            Ok(response) => {
                shared.write_log.failed(format!("{}: {}", response.status, response.text()))
            }
            Err(none) => shared.write_log.failed(none.why.clone()),
        }
        *turn += 1;
        if shared.stopped() {
            let give_up = *give_up.get_or_insert_with(|| Instant::now() + FINISH_MAX);
            if Instant::now() > give_up {
                return false;
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    false
}

async fn call(
    library: client::Client,
    write_log: Arc<WriteLog>,
    stop: Arc<AtomicBool>,
    writer: u32,
) {
    let collection = write_log.collection();
    for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let (key, token) = (format!("key-{}", number % CALLERS_KEYS), Token { writer, number });
        write_log.attempt(&key, token);
        match library.kv(collection).append(&key, token.text()).await {
            // The library reports neither the group nor the number of attempts.
            Ok(_) => write_log.acknowledged(&key, token, 0, 1),
            Err(error) => write_log.broken(format!("an append to {key} failed: {error}")),
        }
        let must_show = write_log.must_show(&key);
        match library.kv(collection).get(&key).await {
            Ok(row) => {
                let value = row.map(|row| row.value).unwrap_or_default();
                write_log.read(&key, &String::from_utf8_lossy(&value), &must_show, "the library");
            }
            Err(error) => write_log.broken(format!("a get of {key} failed: {error}")),
        }
        tokio::time::sleep(REQUEST_PAUSE).await;
    }
}

async fn put_once(shared: Shared, put_writer: u32) {
    let mut number = 0;
    while !shared.stopped() {
        let key = format!("put-{put_writer}-{number}");
        let command = Command::put_key(shared.write_log.collection(), &key, &key);
        let reply = shared.other(put_writer as usize + number).send(&command).await;
        if let Ok(response) = &reply
            && response.status != 200
            && response.header("rdb-applied").is_empty()
        {
            let (status, text) = (response.status, response.text());
            shared.write_log.broken(format!("error {status} without Rdb-Applied: {text}"));
            return;
        }
        let effect = effect(&reply);
        shared.write_log.single_put(&key, effect);
        if effect != Effect::Done {
            shared.write_log.failed(match &reply {
                Ok(response) => format!(
                    "{key}: {} by {:?} after {:?}: {}",
                    response.status,
                    response.header("rdb-served-by"),
                    response.took,
                    response.text()
                ),
                Err(none) => none.why.clone(),
            });
            tokio::time::sleep(REQUEST_PAUSE).await;
        }
        number += 1;
    }
}

async fn read(shared: Shared, reader: u32) {
    let mut number = 0;
    while !shared.stopped() {
        let key = shared.key(reader, number);
        let client = shared.other((reader + number) as usize);
        let must_show = shared.write_log.must_show(&key);
        let command = Command::get_key(shared.write_log.collection(), &key);
        match client.send(&command).await {
            Ok(response) if response.status == 200 => {
                shared.write_log.read(&key, &response.triple().value, &must_show, client.base());
            }
            _ => tokio::time::sleep(REQUEST_PAUSE).await,
        }
        number = number.wrapping_add(1);
    }
}
