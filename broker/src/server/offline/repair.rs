//! `highwater-broker repair`: shows what a data directory has lost, and accepts that.

use clap::Args;
use highwater_controller::ClusterImage;
use highwater_machines::{Aftermath, Replicated, Settlement};
use highwater_storage::{Finding, LogId, Offset, Repair};

use super::survey::{Access, Survey};
use super::{Stopped, is_confirmed};

/// Options of `repair`.
#[derive(Debug, Args)]
pub(crate) struct AcceptLoss {
    #[command(flatten)]
    stopped: Stopped,
    /// Carry out the repair; without this flag the command only shows what would be lost
    #[arg(long)]
    accept_loss: bool,
    /// Also repair the logs given with --log that have other replicas. Use this only if those
    /// replicas are lost too
    #[arg(long)]
    include_replicated: bool,
    /// Repair only this log, as reported by `highwater cluster health`; may be repeated [default:
    /// all]
    #[arg(long = "log", value_name = "ID")]
    logs: Vec<u64>,
    /// Commit this transaction, whose outcome the command reports as lost; may be repeated
    #[arg(long, value_name = "LOG:OFFSET", value_parser = log_and_offset)]
    committed: Vec<(LogId, Offset)>,
    /// Do not ask for confirmation
    #[arg(long, requires = "accept_loss")]
    yes: bool,
}

impl AcceptLoss {
    fn is_chosen(&self, log: LogId) -> bool {
        self.logs.is_empty() || self.logs.contains(&log.0)
    }

    /// Leaves only what is to be repaired. Returns the chosen logs that other replicas rebuild.
    fn narrow(&self, plan: &mut Repair) -> anyhow::Result<Vec<(Finding, Replicated)>> {
        for named in &self.logs {
            anyhow::ensure!(
                plan.findings().iter().any(|one| one.log.0 == *named),
                "no log {named} is corrupt here, so no loss was accepted; without --log, this \
                 command lists those that are"
            );
        }
        plan.spare(|log, _| !self.is_chosen(log));
        let replicated = highwater_machines::replicated_logs(plan);
        let is_spared = |why: &Replicated| !self.include_replicated || *why == Replicated::Moving;
        let spared = plan.spare(|log, _| replicated.get(&log).is_some_and(is_spared));
        let why = Vec::from_iter(spared.iter().map(|it| replicated[&it.log]));
        Ok(spared.into_iter().zip(why).collect())
    }
}

fn log_and_offset(text: &str) -> Result<(LogId, Offset), &'static str> {
    let parts = text.split_once(':');
    let both = parts.and_then(|(log, offset)| log.parse().ok().zip(offset.parse().ok()));
    let (log, offset) = both.ok_or("give a log and an offset as this command shows them: 2:140")?;
    Ok((LogId(log), Offset(offset)))
}

/// Shows what is lost, and accepts the loss if that is requested and confirmed.
pub(crate) fn repair(options: &AcceptLoss) -> anyhow::Result<()> {
    let config = options.stopped.config()?;
    let survey = Survey::of(&config, |log| options.is_chosen(log))?;
    anyhow::ensure!(
        !survey.follows,
        "nothing was changed: this directory follows a recovery, and only the recovered cluster \
         knows which logs have other replicas. Start the broker first"
    );
    anyhow::ensure!(
        survey.unusable.is_empty(),
        "nothing was changed: {}",
        survey.unusable.join("\n")
    );
    let access = match options.accept_loss && !survey.adopts() {
        true => Access::Write,
        false => Access::DryRun,
    };
    let mut plan = survey.plan(access)?;
    let spared = options.narrow(&mut plan)?;
    let image = highwater_machines::latest_image(plan.logs());
    show(&plan, &spared, image.as_ref());
    if plan.findings().is_empty() {
        anyhow::ensure!(
            spared.is_empty(),
            "no loss was accepted: start the broker, and see in `highwater cluster health` how \
             these logs are rebuilt. For one whose other replicas are lost too, add \
             --include-replicated --log ID once health or `highwater cluster recover` says so"
        );
        println!("nothing is lost: there is nothing to repair");
        return Ok(());
    }
    let settlement = settle(&plan, image.as_ref(), &options.committed)?;
    // It is said before the question: after a repair that is killed, the next may find nothing.
    let expected = Aftermath::expected(&plan, image.as_ref(), &settlement);
    let fences_producers = settlement.fences_producers;
    advise(&expected, fences_producers);
    warn(&survey);
    if !options.accept_loss {
        anyhow::bail!(
            "nothing was changed; to continue without the lost records, run this again with \
             --accept-loss"
        );
    }
    anyhow::ensure!(
        !options.include_replicated || !options.logs.is_empty(),
        "no loss was accepted: --include-replicated needs --log ID, because another replica may \
         still have the records of some of these logs. `highwater cluster health` names the logs \
         that no replica can restore"
    );
    if !options.yes && !is_confirmed("discard these records permanently")? {
        anyhow::bail!("no loss was accepted");
    }
    if access == Access::DryRun {
        plan = reopen(plan, &survey, options)?;
    }
    let aftermath = highwater_machines::accept_loss(plan, image.as_ref(), settlement)?;
    if aftermath != expected {
        advise(&aftermath, fences_producers);
    }
    for (finding, _) in &spared {
        println!("log {} is not repaired: see above", finding.log.0);
    }
    match aftermath.needs_recovery || expected.needs_recovery {
        true => println!("the loss is accepted: go on with `highwater-broker recover`"),
        false => println!("the loss is accepted: start the broker. Readers skip the lost offsets"),
    }
    Ok(())
}

/// Turns a dry run into a plan that writes.
fn reopen(shown: Repair, survey: &Survey<'_>, options: &AcceptLoss) -> anyhow::Result<Repair> {
    let findings = shown.findings().to_vec();
    drop(shown);
    let mut plan = survey.plan(Access::Write)?;
    options.narrow(&mut plan)?;
    anyhow::ensure!(
        plan.findings() == findings,
        "the data directory has changed meanwhile, so no loss was accepted: run this again"
    );
    Ok(plan)
}

fn show(plan: &Repair, spared: &[(Finding, Replicated)], image: Option<&ClusterImage>) {
    let names = image.map(highwater_machines::log_names);
    let show = |finding: &Finding| match names.as_ref().and_then(|it| it.get(&finding.log)) {
        Some(name) => println!("{finding}\n  it holds {name}"),
        None => println!("{finding}"),
    };
    for (finding, replicated) in spared {
        show(finding);
        match replicated {
            Replicated::Certainly => {
                println!("  it has other replicas, so it is not repaired here")
            }
            Replicated::Moving => println!(
                "  it is being moved, so it is not repaired, whatever the flags: the new replicas \
                 may have what is lost. Start their brokers and this one. If that does not fix \
                 it, `highwater cluster health` says what does"
            ),
            Replicated::CancelledMove => println!(
                "  its move is cancelled, but the new replicas may have taken over before: start \
                 their brokers and this one first"
            ),
            Replicated::Perhaps => println!(
                "  it may have got other replicas, and the controller's log here lacks the \
                 entries that would tell: start the broker first"
            ),
        }
    }
    for directory in plan.unknown_directories() {
        println!(
            "{directory} belongs to no log, and is kept. If its partition is down, `highwater \
             cluster health` says what helps"
        );
    }
    plan.findings().iter().for_each(show);
}

/// Plans how the transactions at the losses end, and shows those in doubt.
fn settle(
    plan: &Repair,
    image: Option<&ClusterImage>,
    committed: &[(LogId, Offset)],
) -> anyhow::Result<Settlement> {
    let settlement = Settlement::plan(plan, committed);
    let mut unknown = committed.to_vec();
    let owners = settlement.owners(plan, image);
    for (log, offsets, producer_id) in &settlement.in_doubt {
        let (first, end) = (offsets.start, offsets.end);
        println!(
            "log {log}: the transaction from offset {first} on may have lost its commit or abort"
        );
        match owners.get(producer_id) {
            Some(owner) => println!("  it belongs to {:?}", owner.to_string()),
            None => println!("  it belongs to producer id {producer_id}"),
        }
        if settlement.unsettled.contains(log) {
            continue;
        }
        unknown.retain(|named| *named != (*log, first));
        match committed.contains(&(*log, first)) {
            true => println!("  its records below offset {end} count as committed"),
            false => println!(
                "  its records below offset {end} may count as aborted. If you know that it was \
                 committed, add --committed {log}:{first}"
            ),
        }
    }
    for log in &settlement.unsettled {
        println!(
            "log {log}: no transaction can be ended, because a change of its members is lost. One \
             that has lost its end gets the outcome of its producer's next one"
        );
    }
    if let Some((log, first)) = unknown.first() {
        anyhow::bail!(
            "--committed {log}:{first} names no transaction in doubt that can be ended here, so \
             no loss was accepted. Without that flag, this command lists them; a repair that was \
             interrupted may have committed it already"
        );
    }
    Ok(settlement)
}

fn warn(survey: &Survey<'_>) {
    if survey.adopts() {
        println!(
            "if a log's creation is lost, a corrupt file loses everything after the corruption: to \
             keep that data, copy the log's directory first"
        );
    }
}

fn advise(aftermath: &Aftermath, fences_producers: bool) {
    if aftermath.loses_configs {
        println!(
            "recent changes of topics, users and ACLs may be undone. An earlier retention would \
             delete records, so retention stays off until you have checked the configs of all \
             topics and run `highwater cluster config unset upkeep.retention`"
        );
    }
    if aftermath.loses_commits {
        println!(
            "recent commits of consumer groups may be undone, also those of transactions whose \
             records stay. The groups then process some records again. A streams app halts until \
             you run `highwater app restore`, `reset` or `resume`"
        );
    }
    if aftermath.loses_commits || fences_producers {
        println!("transactional producers must be restarted, and give up their open transactions");
    }
    if aftermath.has_unfenced_producers {
        println!(
            "stop all transactional producers before you start the broker. They cannot be fenced \
             from here, and one could commit records that it had aborted, or only a part"
        );
    }
    for log in &aftermath.out_of_group {
        println!(
            "log {log} will not vote beside its other replicas again. It is rebuilt from them if \
             they have a majority. Otherwise, `highwater cluster recover --keep {log}` continues \
             with it; you can run that before or after this repair"
        );
    }
    if aftermath.needs_recovery {
        println!(
            "other brokers may have entries that the controller's log here has lost: once the loss \
             is accepted, stop them all, and run `highwater-broker recover` before any starts"
        );
    }
}
