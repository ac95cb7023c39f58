//! A client of the cluster for each login. Its calls are those of that login, at every broker.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_access::{Login, Method};
use highwater_client::{Client, Producer, Reason, TopicId};
use highwater_cluster::Relay;
use highwater_net::{WebClient, fair_share};
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::sync::{Mutex, OnceCell};

use crate::error::Error;
use crate::own_broker::OwnBroker;

/// The name under which `cluster clients` lists them, and quotas find them.
const CLIENT_ID: &str = "highwater-web";
/// A client is dropped after this time without a request.
const IDLE: Duration = Duration::from_secs(60);
/// How long a call is tried. Somebody waits at a page.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a record is tried: through an election, and within the patience of common proxies.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(25);
/// Requests pay for their records. A partition that is down would fill a buffer for all others.
const PRODUCER_BUFFER_BYTES: usize = usize::MAX / 2;

/// What the requests of one login share.
pub(crate) struct User {
    pub(crate) client: Client,
    /// That of this broker.
    pub(crate) address: String,
    /// Held by the request that hands records to the producer.
    pub(crate) sending: Mutex<()>,
    producer: RefCell<Option<Producer>>,
    /// The id and the number of partitions of each topic that the producer has been given.
    topics: RefCell<HashMap<String, (TopicId, usize)>>,
}

impl User {
    /// One for all requests, because brokers remember each producer for days.
    pub(crate) fn producer(&self) -> Result<Producer, Error> {
        let mut producer = self.producer.borrow_mut();
        if let Some(producer) = &*producer {
            return Ok(producer.clone());
        }
        let builder = (self.client.producer().linger(Duration::ZERO))
            .delivery_timeout(DELIVERY_TIMEOUT)
            .buffer_bytes(PRODUCER_BUFFER_BYTES);
        Ok(producer.insert(builder.build()?).clone())
    }

    /// Lets the next request begin with a new producer.
    pub(crate) fn forget_producer(&self) {
        self.producer.take();
        self.topics.take();
    }

    /// Takes a new producer if the topic has changed, or a key would go to another partition than
    /// it does through other brokers.
    pub(crate) fn note_topic(&self, name: &str, id: TopicId, partitions: usize) {
        let known = self.topics.borrow().get(name).copied();
        if known.is_some_and(|known| known != (id, partitions)) {
            self.forget_producer();
        }
        (self.topics.borrow_mut()).insert(name.to_owned(), (id, partitions));
    }
}

/// The clients of the logins that have asked lately.
pub(crate) struct Clients {
    relay: Relay,
    most: usize,
    entries: RefCell<Vec<Rc<Entry>>>,
}

struct Entry {
    login: Arc<Login>,
    user: OnceCell<Rc<User>>,
    used_at: Cell<Instant>,
}

impl Clients {
    pub(crate) fn new(relay: Relay, most: usize) -> Self {
        Self {
            relay,
            most,
            entries: RefCell::default(),
        }
    }

    /// The client of a login, which is connected if there is none.
    pub(crate) async fn of(&self, client: &WebClient) -> Result<Rc<User>, Error> {
        let entry = self.entry(&client.login)?;
        entry.used_at.set(Instant::now());
        let user = entry.user.get_or_try_init(|| self.connect(client)).await?;
        Ok(Rc::clone(user))
    }

    pub(crate) fn sweep(&self) {
        let mut entries = self.entries.borrow_mut();
        entries.retain(|entry| is_in_use(entry) || entry.used_at.get().elapsed() < IDLE);
    }

    fn entry(&self, login: &Arc<Login>) -> Result<Rc<Entry>, Error> {
        let mut entries = self.entries.borrow_mut();
        if let Some(entry) = entries.iter().find(|entry| entry.login == *login) {
            return Ok(Rc::clone(entry));
        }
        // One user has a login for each of its addresses, and leaves a quarter to the others.
        // Clients without a login cannot be told apart.
        let is_own = |at: &usize| entries[*at].login.principal == login.principal;
        let own = Vec::from_iter((0..entries.len()).filter(is_own));
        let has_its_share = own.len() as u64 >= fair_share(self.most as u64);
        let rivals = if login.method != Method::None && has_its_share {
            Some(own)
        } else {
            (entries.len() >= self.most).then(|| Vec::from_iter(0..entries.len()))
        };
        if let Some(rivals) = rivals {
            let unused = rivals.into_iter().filter(|at| !is_in_use(&entries[*at]));
            let oldest = unused.min_by_key(|at| entries[*at].used_at.get());
            let oldest = oldest.ok_or_else(|| Error::busy("logins", "server.web.max_logins"))?;
            entries.swap_remove(oldest);
        }
        let entry = Rc::new(Entry {
            login: Arc::clone(login),
            user: OnceCell::new(),
            used_at: Cell::new(Instant::now()),
        });
        entries.push(Rc::clone(&entry));
        Ok(entry)
    }

    async fn connect(&self, client: &WebClient) -> Result<Rc<User>, Error> {
        let address = self.relay.own_address().ok_or_else(|| {
            let message = "this broker is not a member of its cluster: ask another one";
            Error::new(Reason::BrokerNotAvailable, message)
        })?;
        let (relay, client) = (self.relay.clone(), client.clone());
        let own_broker = Arc::new(OwnBroker::new(address.clone()));
        let builder = Client::builder()
            .client_id(CLIENT_ID)
            .request_timeout(REQUEST_TIMEOUT)
            .shortcut(Arc::<OwnBroker>::clone(&own_broker));
        let builder = builder.connector(tower::service_fn(move |address: Uri| {
            let (relay, client) = (relay.clone(), client.clone());
            let own_broker = Arc::clone(&own_broker);
            async move {
                let (stream, direct_calls) = relay.connect(&address, client).await?;
                if let Some(calls) = direct_calls {
                    own_broker.add_connection(calls);
                }
                Ok::<_, std::io::Error>(TokioIo::new(stream))
            }
        }));
        Ok(Rc::new(User {
            client: builder.connect(&address).await?,
            address,
            sending: Mutex::default(),
            producer: RefCell::default(),
            topics: RefCell::default(),
        }))
    }
}

fn is_in_use(entry: &Rc<Entry>) -> bool {
    let is_lent = |user: &Rc<User>| Rc::strong_count(user) > 1;
    Rc::strong_count(entry) > 1 || entry.user.get().is_some_and(is_lent)
}
