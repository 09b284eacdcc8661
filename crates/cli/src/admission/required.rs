//! The options that require tickets for one stream, function, collection or topic.
//!
//! Each option has the name of the library's method that it calls.

use {
    super::{HEADING, Rule},
    crate::failure::Failure,
    clap::Args,
    mosaik::{collections::CollectionConfig, tickets::Jwt, topics},
};

#[derive(Debug, Args)]
pub(crate) struct Services {
    /// Admit only peers with the credentials of this service, whatever their grants. Repeatable; a peer then needs those of any one.
    #[arg(long, value_name = "NAME", help_heading = HEADING, value_parser = crate::names::parse_service)]
    require_service: Vec<String>,
}

impl Services {
    /// Fails if no peer could be admitted.
    pub(crate) fn check(&self, network: &crate::args::NetworkArgs) -> Result<(), Failure> {
        let is_possible =
            self.require_service.is_empty() || network.admission.credentials()?.is_some();
        is_possible.ok_or_else(|| Failure::usage("--require-service needs --credentials"))
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.require_service.iter().map(String::as_str)
    }
}

#[derive(Debug, Args)]
pub(crate) struct StreamTickets {
    #[command(flatten)]
    pub(crate) services: Services,
    /// Exchange this stream's items only with peers whose ticket meets the rule. Repeatable. See
    /// --require-network-ticket for the syntax.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_ticket: Vec<Rule>,
}

impl StreamTickets {
    pub(crate) fn validators(&self) -> impl Iterator<Item = Jwt> {
        self.require_ticket.iter().map(Rule::validator)
    }
}

#[derive(Debug, Args)]
pub(crate) struct FunctionTickets {
    #[command(flatten)]
    pub(crate) services: Services,
    /// Callers and handlers need a ticket that meets the rule. Repeatable. Both sides must give the
    /// same rules in the same order. See --require-network-ticket for the syntax.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_ticket: Vec<Rule>,
    /// Like --require-ticket, but only callers need the ticket.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_caller_ticket: Vec<Rule>,
    /// Like --require-ticket, but only handlers need the ticket.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_handler_ticket: Vec<Rule>,
}

impl FunctionTickets {
    /// Returns the validators for `require_caller_ticket`.
    pub(crate) fn of_callers(&self) -> impl Iterator<Item = Jwt> {
        let rules = self.require_ticket.iter();
        rules
            .chain(&self.require_caller_ticket)
            .map(Rule::validator)
    }

    /// Returns the validators for `require_handler_ticket`.
    pub(crate) fn of_handlers(&self) -> impl Iterator<Item = Jwt> {
        let rules = self.require_ticket.iter();
        rules
            .chain(&self.require_handler_ticket)
            .map(Rule::validator)
    }
}

#[derive(Clone, Debug, Args)]
pub(crate) struct CollectionTickets {
    /// Readers and writers need a ticket that meets the rule. Repeatable. All nodes must give the
    /// same rules in the same order, because other rules open another collection. See
    /// --require-network-ticket for the syntax.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_ticket: Vec<Rule>,
    /// Like --require-ticket, but only writers need the ticket. Readers must give the rule too.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_writer_ticket: Vec<Rule>,
}

impl CollectionTickets {
    pub(crate) fn new(members: &[Rule], writers: &[Rule]) -> Self {
        Self {
            require_ticket: members.to_vec(),
            require_writer_ticket: writers.to_vec(),
        }
    }

    /// Returns these rules, with those of `other` for each kind of which there is none.
    pub(crate) fn or(&self, other: &Self) -> Self {
        let or = |own: &[Rule], other: &[Rule]| if own.is_empty() { other } else { own }.to_vec();
        Self {
            require_ticket: or(&self.require_ticket, &other.require_ticket),
            require_writer_ticket: or(&self.require_writer_ticket, &other.require_writer_ticket),
        }
    }

    /// Says what protects a collection with these rules.
    pub(crate) fn protection(&self, has_secret: bool) -> String {
        let all = [
            has_secret.then_some("a secret"),
            self.require_ticket.first().and(Some("a ticket rule")),
            self.require_writer_ticket
                .first()
                .and(Some("a rule for writers")),
        ];
        let all: Vec<_> = all.into_iter().flatten().collect();
        if all.is_empty() {
            "no secret or ticket rule".to_owned()
        } else {
            all.join(" and ")
        }
    }

    pub(crate) fn apply(&self, config: CollectionConfig) -> CollectionConfig {
        let members = self.require_ticket.iter().map(Rule::validator);
        let writers = self.require_writer_ticket.iter().map(Rule::validator);
        let config = members.fold(config, CollectionConfig::require_ticket);
        writers.fold(config, CollectionConfig::require_writer_ticket)
    }
}

#[derive(Debug, Args)]
pub(crate) struct TopicTickets {
    /// Every user of the topic needs a ticket that meets the rule. Repeatable. The given rules replace all
    /// earlier ones, and the servers need each as a --validator.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_ticket: Vec<Rule>,
    /// Like --require-ticket, but only for publishers.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_publisher_ticket: Vec<Rule>,
    /// Like --require-ticket, but only for readers and workers.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_reader_ticket: Vec<Rule>,
    /// Like --require-ticket, but only for workers. Without it, every reader can acknowledge any consumer group's items.
    #[arg(long, value_name = "RULE", help_heading = HEADING)]
    require_worker_ticket: Vec<Rule>,
    /// Remove the topic's access rules.
    #[arg(long, help_heading = HEADING, conflicts_with_all = ["require_ticket", "require_publisher_ticket", "require_reader_ticket", "require_worker_ticket"])]
    without_tickets: bool,
}

impl TopicTickets {
    pub(crate) fn config(&self) -> topics::Config {
        if self.without_tickets {
            return topics::Config::default().without_tickets();
        }
        let mut config = topics::Config::default();
        let for_all = || self.require_ticket.iter();
        for rule in for_all().chain(&self.require_publisher_ticket) {
            config = config.require_publisher_ticket(rule.validator());
        }
        for rule in &self.require_worker_ticket {
            config = config.require_worker_ticket(rule.validator());
        }
        for rule in for_all().chain(&self.require_reader_ticket) {
            config = config.require_reader_ticket(rule.validator());
        }
        config
    }
}
