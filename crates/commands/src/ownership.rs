//! The option of commands that may have to change a topic with the config `owner`.

use clap::Args;
use highwater_client::{Admin, Client, ProducerBuilder};

/// Whether the owners of topics are overridden.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Ownership {
    /// Proceed even if the topic belongs to an app; this can corrupt the app's state
    #[arg(long)]
    pub(crate) override_owner: bool,
}

impl Ownership {
    pub(crate) fn admin(self, client: &Client) -> Admin {
        match self.override_owner {
            true => client.admin().override_owner(),
            false => client.admin(),
        }
    }

    /// A producer that writes as the option says.
    pub fn producer(self, client: &Client) -> ProducerBuilder {
        match self.override_owner {
            true => client.producer().override_owner(),
            false => client.producer(),
        }
    }
}
