//! The API: from a request to its action.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use highwater_client::Reason;
use highwater_commands::embedded::Parser;
use highwater_config::WebListenerConfig;
use highwater_net::ConnectionInfo;
use http::StatusCode;
use http::request::Parts;
use hyper::body::Incoming;
use tokio::time::timeout;

use crate::answer::{self, Answer, Document};
use crate::clients::{Clients, User};
use crate::error::Error;
use crate::memory::{Memory, Paid};
use crate::parameters::Parameters;
use crate::records::ReadAhead;
use crate::routes::{Action, Route, Work};
use crate::sessions::{Sessions, Visitor};
use crate::shares::{Share, Shares};
use crate::{Sources, body, readers, records, registry};

/// Bytes of a body that holds parameters.
const MAX_PARAMETERS_BYTES: usize = 64 << 10;
/// The time that a request has once it has arrived. A tail has it to begin.
const DEADLINE: Duration = Duration::from_secs(45);

/// What all requests share.
pub(crate) struct Api {
    pub(crate) sources: Sources,
    pub(crate) parser: RefCell<Parser>,
    pub(crate) read_ahead: ReadAhead,
    shares: Shares,
    sessions: Sessions,
    clients: Clients,
}

/// A request of a client that has been let in.
pub(crate) struct Call<'a> {
    pub(crate) api: &'a Api,
    pub(crate) request: &'a Parts,
    pub(crate) route: &'static Route,
    pub(crate) parameters: Parameters,
    pub(crate) visitor: &'a Visitor,
    pub(crate) user: Rc<User>,
    pub(crate) share: Rc<Share>,
}

impl Api {
    pub(crate) fn new(sources: Sources) -> Self {
        let web = &sources.config.server.web;
        Self {
            parser: RefCell::default(),
            read_ahead: ReadAhead::default(),
            shares: Shares::new(web, sources.budget.clone()),
            sessions: Sessions::default(),
            clients: Clients::new(sources.relay.clone(), web.max_logins),
            sources,
        }
    }

    pub(crate) fn config(&self) -> &WebListenerConfig {
        &self.sources.config.server.web
    }

    /// How long a client may stall.
    pub(crate) fn patience(&self) -> Duration {
        Duration::from_millis(self.config().stall_timeout_ms.into())
    }

    /// Drops what has been idle for long.
    pub(crate) fn sweep(&self) {
        self.clients.sweep();
        self.read_ahead.sweep();
        self.shares.sweep();
        let idle = Duration::from_millis(self.config().session_idle_ms.into());
        self.sessions.sweep(idle);
    }

    /// `path` is the part behind `/api/v1/`.
    pub(crate) async fn answer(
        &self,
        connection: &ConnectionInfo,
        request: &Parts,
        path: &str,
        body: Incoming,
    ) -> Result<Answer, Error> {
        let (route, sources) = (Route::find(request.method.as_str(), path)?, &self.sources);
        let admit = || self.sessions.admit(sources, connection, request);
        let document = match &route.action {
            Action::DescribeLogins => Sessions::describe(sources),
            Action::OpenSession => {
                let visitor = admit().await?;
                // Behind a proxy, the next token of this connection may be another browser's.
                connection.origin.forget_login().await;
                self.sessions.open(sources, &visitor)?
            }
            Action::CloseSession => {
                self.sessions.close(&admit().await?);
                return Ok(answer::empty(StatusCode::NO_CONTENT));
            }
            Action::Work(work) => {
                let visitor = admit().await?;
                let serving = Box::pin(self.serve(&visitor, (route, work), request, path, body));
                if route.changes_users() {
                    self.check_writable()?;
                    visitor.check_own_credential()?;
                    // The change may end the caller's own login. The response must arrive all the
                    // same, because it has the only copy of a new password.
                    return serving.await;
                }
                return self.during_login(&visitor, route.is_query(), serving).await;
            }
        };
        Ok(document.into_answer(Bytes::from))
    }

    /// The same for a path of the schema registry.
    pub(crate) async fn answer_registry(
        &self,
        connection: &ConnectionInfo,
        request: &Parts,
        body: Incoming,
    ) -> Result<Answer, Error> {
        let visitor = self
            .sessions
            .admit(&self.sources, connection, request)
            .await?;
        let request = registry::Request::of(request)?;
        let serving = Box::pin(async {
            let (share, mut paid) = (self.shares.of(&visitor.client.login), Paid::default());
            let memory = &share.memory;
            let body = body::read(self, memory, body, registry::MAX_BODY_BYTES, &mut paid).await?;
            let acting = async {
                let user = self.clients.of(&visitor.client).await?;
                let _turn = share.commands.take().await;
                if request.is_administration(&body) {
                    visitor.confirm(&self.sources).await?;
                }
                let acting = registry::act(memory, &user.client, &request, &body);
                paid_for(memory, acting.await?, request.is_query())
            };
            in_time(acting).await
        });
        self.during_login(&visitor, request.is_query(), serving)
            .await
    }

    /// Serves a request, if the port takes its kind, until its login ends.
    async fn during_login(
        &self,
        visitor: &Visitor,
        is_query: bool,
        serving: impl Future<Output = Result<Answer, Error>>,
    ) -> Result<Answer, Error> {
        if !is_query {
            self.check_writable()?;
        }
        let answer = visitor.during_login(serving).await;
        answer.map_err(|error| {
            if is_query {
                error.without_effect()
            } else {
                error
            }
        })
    }

    fn check_writable(&self) -> Result<(), Error> {
        if !self.config().read_only {
            return Ok(());
        }
        let message = "this port changes nothing (server.web.read_only): use highwater";
        let refusal = Error::new(Reason::PolicyViolation, message);
        Err(refusal.with_status(StatusCode::FORBIDDEN))
    }

    async fn serve(
        &self,
        visitor: &Visitor,
        (route, work): (&'static Route, &Work),
        request: &Parts,
        path: &str,
        body: Incoming,
    ) -> Result<Answer, Error> {
        let (mut paid, has_records) = (Paid::default(), matches!(work, Work::Produce));
        let most = match has_records {
            true => self.config().max_body_bytes,
            false => MAX_PARAMETERS_BYTES,
        };
        let share = self.shares.of(&visitor.client.login);
        let body = body::read(self, &share.memory, body, most, &mut paid).await?;
        if has_records {
            body::check_is_plain(&request.headers)?;
            body::check_media_type(&request.headers)?;
        }
        let query = request.uri.query().unwrap_or_default();
        let with_parameters = if has_records { &[][..] } else { &body };
        let mut parameters = Parameters::read(query, with_parameters, route.parameters)?;
        for (name, segment) in route.segments(path) {
            parameters.add_segment(name, segment)?;
        }
        let acting = async {
            let call = Call {
                api: self,
                request,
                route,
                parameters,
                visitor,
                user: self.clients.of(&visitor.client).await?,
                share,
            };
            act(call, work, body, paid).await
        };
        in_time(acting).await
    }
}

/// `paid` is the memory of `body`.
async fn act(call: Call<'_>, work: &Work, body: Vec<u8>, paid: Paid) -> Result<Answer, Error> {
    let share = &call.share;
    let document = match work {
        Work::Tail => return records::tail(&call).await,
        Work::Produce => records::produce(&call, body, paid).await?,
        Work::Read => records::read(&call).await?,
        Work::Keys => records::keys(&call).await?,
        Work::Histogram => share.commands.run(records::histogram(&call)).await?,
        Work::Readers => share.commands.run(readers::list(&call)).await?,
        Work::Run(command) => {
            let _turn = share.commands.take().await;
            if call.route.is_administration() {
                call.visitor.confirm(&call.api.sources).await?;
            }
            command.run(&call).await?
        }
        Work::Scan(command) => {
            let turn = share.scans.take().await;
            let done = turn.recall().run_until_cancelled(command.run(&call)).await;
            done.ok_or_else(records::no_turn)??
        }
    };
    paid_for(&share.memory, document, call.route.is_query())
}

fn paid_for(memory: &Memory, document: Document, is_query: bool) -> Result<Answer, Error> {
    let mut paid = Paid::default();
    match memory.pay(document.json.len(), &mut paid) {
        // A change that was made is told in any case.
        Err(error) if is_query => Err(error),
        _ => Ok(document.into_answer(|json| paid.holding(json))),
    }
}

async fn in_time(acting: impl Future<Output = Result<Answer, Error>>) -> Result<Answer, Error> {
    timeout(DEADLINE, acting).await.map_err(|_| {
        let message = format!("no response within {} s", DEADLINE.as_secs());
        Error::new(Reason::RequestTimedOut, message)
    })?
}

impl Call<'_> {
    /// The topic in the path.
    pub(crate) fn topic(&self) -> Result<String, Error> {
        Ok(self.parameters.text("topic")?.unwrap_or_default())
    }
}
