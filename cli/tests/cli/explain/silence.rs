//! One broker that hangs: the commands that look at the cluster show what the others say, and what
//! is known of that one.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};

use highwater_broker::Broker;
use highwater_kit::ReservedPort;
use highwater_kit::embedded::seed_list;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::stage::{Cluster, attempt, run, seek};

/// In the environment of a process that is to be a broker: its number, peer address and seeds.
const BROKER: &str = "HIGHWATER_TEST_BROKER";

/// What `cluster health` says of a broker that does not answer, if it does.
async fn unreachable(addresses: &str, broker: u32) -> Option<String> {
    let output = attempt(addresses, &["cluster", "health"]).await;
    let health: Value = serde_json::from_slice(&output.stdout).unwrap();
    let findings = health["findings"].as_array().unwrap();
    let is_meant =
        |finding: &&Value| finding["reason"] == "BROKER_UNREACHABLE" && finding["broker"] == broker;
    let message = findings.iter().find(is_meant)?["message"].as_str();
    Some(message.unwrap().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listener_that_never_answers_silences_nobody() {
    let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let advertised = mute.local_addr().unwrap().to_string();
    let mut cluster = Cluster::start_with(|broker, config| {
        if broker == 3 {
            config.server.client.advertised.clone_from(&advertised);
        }
    })
    .await;
    let reached = cluster.addresses_of(&[1, 2]);
    run(&reached, &["topic", "create", "t", "-p", "3", "-r", "3"]).await;
    // The one that hangs is asked first.
    let addresses = format!("{advertised},{reached}");
    let expected = format!(
        "{advertised} accepts connections and does not respond; the others hear it: look at the \
         network between here and it, and whether it is out of file handles. Its log says if it \
         is still starting"
    );
    // On a busy machine the others, too, may miss one look.
    seek(async || (unreachable(&addresses, 3).await? == expected).then_some(())).await;
    seek(async || {
        let brokers = run(&addresses, &["cluster", "brokers"]).await;
        let answers = |at: usize| brokers[at]["health"].is_string();
        assert!(!answers(2), "{brokers:#}");
        (answers(0) && answers(1)).then_some(())
    })
    .await;
    let looks = [
        &["cluster", "info"][..],
        &["topic", "explain", "t"],
        &["group", "explain", "nobody"],
    ];
    let looks = futures::future::join_all(looks.map(async |look| {
        let answer = run(&addresses, look).await;
        assert!(!answer.is_null(), "{look:?}");
    }));
    // Side by side, because each waits for the silent broker.
    let (_, top) = tokio::join!(looks, attempt(&addresses, &["top", "--once", "-i", "10ms"]));
    let page: Value = serde_json::from_slice(&top.stdout).unwrap();
    assert_eq!(page["brokers"].as_array().unwrap().len(), 3, "{page:#}");
    assert_eq!(page["topics"][0]["partitions"], 3, "{page:#}");
    // The silent broker may have been elected to coordinate the groups, which nobody else can list.
    let lacks_groups = String::from_utf8_lossy(&top.stderr).contains("COORDINATOR_NOT_AVAILABLE");
    assert_eq!(top.status.success(), !lacks_groups, "{top:?}");
    for broker in 1..=3 {
        cluster.stop(broker).await;
    }
}

/// Brokers in processes of their own. Dropping them kills the processes.
struct Processes {
    /// With the address of each.
    brokers: Vec<(Child, String)>,
    /// Where they listen for each other.
    _ports: [ReservedPort; 3],
}

impl Processes {
    /// Starts this program again, once for each of three brokers, and waits until all serve.
    fn start() -> Self {
        let ports = [(); 3].map(|()| ReservedPort::new());
        let seeds = seed_list(ports.iter().map(ReservedPort::address));
        let started = (1..).zip(&ports).map(|(number, port)| {
            let child = Command::new(std::env::current_exe().unwrap())
                .args([
                    "--exact",
                    "explain::silence::a_broker_of_another_test",
                    "--ignored",
                ])
                .arg("--nocapture")
                .env(BROKER, format!("{number} {} {seeds}", port.address()))
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            (child, String::new())
        });
        let mut processes = Self {
            brokers: started.collect(),
            _ports: ports,
        };
        for (child, address) in &mut processes.brokers {
            let told = BufReader::new(child.stdout.take().unwrap()).lines();
            let mut told = told.map(Result::unwrap);
            // The harness says something, too, and leaves the line open.
            *address = told
                .find_map(|line| Some(line.split_once("ready ")?.1.to_owned()))
                .unwrap();
        }
        processes
    }

    fn addresses(&self) -> String {
        let addresses: Vec<_> = self
            .brokers
            .iter()
            .map(|(_, address)| &address[..])
            .collect();
        addresses.join(",")
    }

    fn signal(&self, broker: usize, signal: Signal) {
        let id = i32::try_from(self.brokers[broker - 1].0.id()).unwrap();
        kill_process(Pid::from_raw(id).unwrap(), signal).unwrap();
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for (child, _) in &mut self.brokers {
            // Fails only when the process has ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[tokio::test]
#[ignore = "a child process of other tests"]
async fn a_broker_of_another_test() {
    let told = std::env::var(BROKER).unwrap();
    let [number, address, seeds] = told.split(' ').collect::<Vec<_>>()[..] else {
        panic!("{BROKER} is {told}");
    };
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker::builder()
        .broker_id(number.parse().unwrap())
        .data_dir(directory.path().join("data"))
        .peer_address(address)
        .seeds(seeds)
        .configure(|config| {
            config.shards.threads = 1;
            config.storage.journal_file_bytes = 1 << 20;
            config.storage.reserve_bytes = 0;
            config.storage.min_free_bytes = 0;
        })
        .start()
        .await
        .unwrap();
    println!("ready {}", broker.address());
    // Whoever started it holds the other end.
    let ended = tokio::task::spawn_blocking(|| std::io::stdin().read_to_end(&mut Vec::new()));
    ended.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_that_stands_still_is_told_with_what_the_others_know_of_it() {
    let processes = tokio::task::spawn_blocking(Processes::start).await.unwrap();
    let addresses = processes.addresses();
    run(&addresses, &["topic", "create", "t", "-p", "3", "-r", "3"]).await;
    processes.signal(1, Signal::STOP);
    // On a busy machine one look may end in a keep-alive timeout instead.
    let expected =
        "accepts connections and does not respond; the others have not heard from it for ";
    seek(async || {
        let said = unreachable(&addresses, 1).await?;
        said.contains(expected).then_some(())
    })
    .await;
    for look in [&["topic", "explain", "t"][..], &["cluster", "info"]] {
        run(&addresses, look).await;
    }
    processes.signal(1, Signal::CONT);
    seek(async || unreachable(&addresses, 1).await.is_none().then_some(())).await;
}
