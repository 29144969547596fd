//! The daemon's part in a transfer: it checks the records, and starts, watches and ends the process that moves the bytes.
//!
//! The target calls the source and names an LV. The source answers with an [`Offer`], and the target, once it has its
//! incoming LV, with the snapshot that this already equals, and how much it wants. Then both hand the socket over.

mod blocks;
pub mod process;

use std::{
    collections::BTreeSet,
    fs::File,
    io::{BufRead, BufReader, Seek, SeekFrom},
    sync::{
        Arc, OnceLock,
        mpsc::{RecvTimeoutError, channel},
    },
    thread,
    time::{Duration, Instant},
};

use holdfast_model::{
    intent::transfer::volume_in,
    report::transfer::Progress,
    step::{
        StepError,
        errors::refused,
        transfer::{Fetch, Incoming, Permit},
    },
    storage::lv::lv_path,
    values::size::Size,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    outcome::system_error,
    peer::{Identity, connection::Connection, dialer::Dialer},
    run::{NO_DEADLINE, Programs},
};
use process::{Line, ORDER, Order, Role};

/// The commit that orders a transfer may reach its source so much later than its target.
const PERMIT_WITHIN: Duration = Duration::from_secs(5);
const OFFER_WITHIN: Duration = Duration::from_secs(30);
/// For the target's LVM commands.
const READY_WITHIN: Duration = Duration::from_secs(600);
const CHECK_EVERY: Duration = Duration::from_millis(200);

#[derive(Serialize, Deserialize)]
struct Offer {
    /// Of the source's whole LV.
    size: Size,
    /// For the two processes.
    key: Identity,
}

/// The transfers of this box, in both directions.
pub struct Transfers {
    programs: Arc<Programs>,
    permits: Mutex<BTreeSet<Permit>>,
    dialer: OnceLock<Dialer>,
    tell: Box<dyn Fn(Progress) + Send + Sync>,
}

fn failed(error: impl ToString) -> StepError {
    refused(error.to_string())
}

fn say(connection: &mut Connection, message: &impl Serialize) -> Result<(), StepError> {
    connection.send(&serde_json::to_vec(message).map_err(failed)?).map_err(failed)
}

fn hear<T: DeserializeOwned>(connection: &mut Connection, within: Duration) -> Result<T, StepError> {
    serde_json::from_slice(&connection.receive(within).map_err(failed)?).map_err(failed)
}

impl Transfers {
    /// `tell` hears how far a fetch is, every few seconds.
    pub fn new(programs: Arc<Programs>, tell: impl Fn(Progress) + Send + Sync + 'static) -> Self {
        Self { programs, permits: Mutex::default(), dialer: OnceLock::new(), tell: Box::new(tell) }
    }

    /// Gives it the links, once they have started.
    pub fn call_with(&self, dialer: Dialer) {
        self.dialer.get_or_init(|| dialer);
    }

    /// These transfers may run from now on. All others end.
    pub fn permit(&self, permits: BTreeSet<Permit>) {
        *self.permits.lock() = permits;
    }

    /// Sends a member the snapshot that it asks for, if the records say so. Blocks.
    ///
    /// # Errors
    /// There is no such order, or the LV or the connection fails.
    pub fn serve(&self, peer: &str, mut connection: Connection) -> Result<(), StepError> {
        let lv: String = hear(&mut connection, OFFER_WITHIN)?;
        let offer = self.await_permit(peer, &lv).and_then(|permit| Ok((offer(&permit)?, permit)));
        say(&mut connection, &offer.as_ref().map(|(offer, _)| offer).map_err(|error| &error.text))?;
        let (Offer { key, .. }, permit) = offer?;

        let (since, length): (Option<String>, _) = hear(&mut connection, READY_WITHIN)?;
        let is_sibling = |name: &String| volume_in(name) == volume_in(&lv) && !name.contains('/');
        let since = since.filter(is_sibling).map(|name| lv_path(&permit.pool, &name).into());
        let order =
            Order { key, device: lv_path(&permit.pool, &lv).into(), role: Role::Source { since, length } };
        self.run(connection, &order, &permit).map(drop)
    }

    fn await_permit(&self, peer: &str, lv: &str) -> Result<Permit, StepError> {
        let until = Instant::now() + PERMIT_WITHIN;
        let is_it = |it: &&Permit| it.is_source && it.peer.as_str() == peer && it.lv == lv;
        while Instant::now() < until {
            if let Some(permit) = self.permits.lock().iter().find(is_it) {
                return Ok(permit.clone());
            }
            thread::sleep(CHECK_EVERY);
        }
        Err(refused(format!("the cluster's records do not say that {peer} is to get {lv:.64}")))
    }

    /// Makes the incoming LV equal to the source's snapshot. `prepare` creates it with at least the given size. Blocks.
    /// False: the records no longer ask for it.
    ///
    /// # Errors
    /// The source refuses, an LV or the connection fails, or the fetch has used up its room.
    pub fn fetch(
        &self,
        fetch: &Fetch,
        prepare: impl FnOnce(Size) -> Result<Incoming, StepError>,
    ) -> Result<bool, StepError> {
        let permit = fetch.permit();
        let attempt = || {
            let dialer = self.dialer.get().ok_or_else(|| refused("this daemon has no links"))?;
            let mut connection = dialer.call(fetch.from.as_str()).map_err(failed)?;
            say(&mut connection, &fetch.lv.name)?;
            let offer: Result<Offer, String> = hear(&mut connection, OFFER_WITHIN)?;
            let Offer { size, key } = offer.map_err(refused)?;

            let Incoming { since, is_zvol } = prepare(size)?;
            say(&mut connection, &(since, fetch.length))?;
            let role = Role::Target { is_zvol, room: fetch.room, rate: fetch.rate };
            self.run(
                connection,
                &Order { key, device: lv_path(&permit.pool, &fetch.incoming).into(), role },
                &permit,
            )
        };
        attempt().or_else(|error| if self.permits.lock().contains(&permit) { Err(error) } else { Ok(false) })
    }

    /// Whether the process has finished before its permit ended.
    fn run(&self, connection: Connection, order: &Order, permit: &Permit) -> Result<bool, StepError> {
        let order = serde_json::to_string(order).map_err(failed)?;
        let cmd = self.programs.own(NO_DEADLINE).arg("transfer").env([(ORDER, order)]);
        let started = connection.hand_over().and_then(|socket| cmd.start_on(socket.into()));
        let (mut child, output) = started.map_err(|error| system_error("holdfast transfer", &error))?;

        let (sender, lines) = channel();
        let mut said =
            BufReader::new(output).lines().map_while(|line| serde_json::from_str(&line.ok()?).ok());
        let reader = thread::Builder::new().spawn(move || said.try_for_each(|line| sender.send(line)));
        let result = reader.map_err(failed).and_then(|_| {
            while self.permits.lock().contains(permit) {
                match lines.recv_timeout(CHECK_EVERY) {
                    Ok(Line::Progress { percent, received }) => {
                        (self.tell)(Progress {
                            lv: permit.lv.clone(),
                            percent,
                            received,
                            ..Progress::default()
                        });
                    }
                    Ok(Line::Done) => return Ok(true),
                    Ok(Line::Failed { text, lacks_space }) => return Err(process::error(text, lacks_space)),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => {
                        return Err(refused("holdfast transfer was killed"));
                    }
                }
            }
            Ok(false)
        });
        drop(child.kill().and_then(|()| child.wait()));
        result
    }
}

fn offer(permit: &Permit) -> Result<Offer, StepError> {
    let device = lv_path(&permit.pool, &permit.lv);
    let size = File::open(&device).and_then(|mut file| file.seek(SeekFrom::End(0)));
    let size = Size(size.map_err(|error| system_error(&device, &error))?);
    Ok(Offer { size, key: Identity::generate().map_err(failed)? })
}
