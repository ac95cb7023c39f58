//! Generated histories of two clusters that copy from each other, checked against the manual.
//!
//! `HIGHWATER_MIRROR_SEEDS` sets how many are run, or which: `700..800`. One that fails is shrunk,
//! and printed with what the commands said. How far a follower gets in a step depends on the
//! machine, and no verdict does.

mod oracle;
mod site;
mod step;
mod world;

use std::collections::BTreeMap;

use step::Step;
use world::{Stage, World};

/// Rare histories that are run beside the first 300. A change to [`step::history`] gives them other
/// meanings.
const RARE_SEEDS: [u64; 2] = [1073, 1832];

/// A broken promise, and how it came about.
struct Breach {
    what: String,
    trace: String,
}

impl Breach {
    fn kind(&self) -> &str {
        self.what.split(':').next().unwrap()
    }
}

async fn play(seed: u64, steps: &[Step]) -> Option<Breach> {
    let stage = Stage::new(step::kinds(seed));
    let verdict = async {
        let mut world = World::new(&stage);
        for step in steps {
            world.take(*step).await?;
        }
        world.settle().await
    };
    let what = verdict.await.err()?;
    stage.show();
    let trace = stage.trace.take();
    Some(Breach { what, trace })
}

/// Leaves out each step without which the same promise is broken.
async fn shrink(seed: u64, mut steps: Vec<Step>, mut breach: Breach) -> Breach {
    for index in (0..steps.len()).rev() {
        let step = steps.remove(index);
        match play(seed, &steps).await {
            Some(smaller) if smaller.kind() == breach.kind() => breach = smaller,
            _ => steps.insert(index, step),
        }
    }
    breach
}

fn seeds() -> Vec<u64> {
    let Ok(text) = std::env::var("HIGHWATER_MIRROR_SEEDS") else {
        return (0..300).chain(RARE_SEEDS).collect();
    };
    let (first, end) = text.split_once("..").unwrap_or(("0", &text));
    (first.parse::<u64>().unwrap()..end.parse().unwrap()).collect()
}

#[tokio::test]
async fn no_history_breaks_a_promise() {
    let mut failed = BTreeMap::<_, Vec<_>>::new();
    for seed in seeds() {
        let steps = step::history(seed);
        let Some(breach) = play(seed, &steps).await else {
            continue;
        };
        let alike = failed.entry(breach.kind().to_owned()).or_default();
        alike.push(seed);
        if alike.len() <= 3 {
            let Breach { what, trace } = shrink(seed, steps, breach).await;
            println!("seed {seed}, {what}\n{trace}");
        }
    }
    assert!(failed.is_empty(), "{failed:?}");
}
