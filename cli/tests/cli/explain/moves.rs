//! A command that waits for a move says so if that is undone.

use super::stage::{Cluster, attempt, seek};
use super::unwritable::{create_on, insist};

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_a_move_that_is_undone_fails() {
    let mut cluster = Cluster::start().await;
    create_on(&cluster, "t", "1").await;
    cluster.stop(3).await;
    let address = cluster.addresses();
    for command in [
        "cluster move t 0 --to 3 --wait",
        "topic alter t -r 3 --wait",
    ] {
        let words = Vec::from_iter(command.split(' '));
        let waiting = seek(async || {
            let output = attempt(&address, &words).await;
            assert_eq!(output.status.code(), Some(1), "{output:?}");
            let said = String::from_utf8(output.stderr).unwrap();
            (said.contains("the move of t-0 was undone, and its brokers are 1")).then_some(())
        });
        let cancelling = async {
            loop {
                attempt(&address, &["cluster", "cancel", "t", "0"]).await;
            }
        };
        tokio::select! {
            () = waiting => {}
            () = cancelling => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_says_that_it_ends_a_decommissioning_and_so_does_who_waits_for_that() {
    let mut cluster = Cluster::start().await;
    create_on(&cluster, "t", "3").await;
    cluster.stop(3).await;
    let address = cluster.addresses();
    let says = async |words: &[&str], wanted: &str| {
        let said = attempt(&address, words).await.stderr;
        (String::from_utf8(said).unwrap().contains(wanted)).then_some(())
    };
    let decommission = ["cluster", "decommission", "3", "--wait"];
    let waiting = seek(async || says(&decommission, "its decommissioning was ended").await);
    let replacing = async {
        let foreseen = ["cluster", "replace", "3", "--dry-run"];
        seek(async || says(&foreseen, "ends the decommissioning of broker 3").await).await;
        insist(&address, &foreseen[..3]).await;
    };
    tokio::join!(waiting, replacing);
}
