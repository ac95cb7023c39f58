//! The schema registry while brokers are killed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use highwater_client::Client;
use highwater_client::schemas::{Compatibility, Definition, Format, SchemaId, Settings, Version};
use highwater_kit::{wait_for, wait_until};
use highwater_tests::workload::Pace;

use crate::cluster::scene::{BROKERS, Scene, rounds};

/// The versions that registrations were answered with, each with its schema's number.
type Answers = Arc<Mutex<Vec<(u32, Version)>>>;

fn schema(number: u32) -> Definition {
    let text = format!(r#"{{"type":"fixed","name":"F","size":{number}}}"#);
    Definition::new(Format::Avro, text)
}

/// Registers at `here`, and at once looks `there`. Two racers try each schema.
async fn race(
    racer: u32,
    [here, there]: [Client; 2],
    answers: Answers,
    pace: Arc<Pace>,
    stop: Arc<AtomicBool>,
) {
    for round in 0.. {
        let (number, subject) = (1 + round * BROKERS + racer / 2, format!("s{}", round % 5));
        pace.next_turn(Instant::now()).await;
        if stop.load(Ordering::SeqCst) {
            return;
        }
        match here.schemas().register(&subject, &schema(number)).await {
            Ok(version) => {
                match there.schemas().version(&subject, version.version).await {
                    Ok(seen) => assert_eq!(seen.version, version),
                    Err(error) => assert!(error.is_retriable(), "{error}"),
                }
                answers.lock().unwrap().push((number, version));
            }
            Err(error) => assert!(error.is_retriable(), "{error}"),
        }
    }
}

#[test]
fn registrations_race_at_all_brokers_under_kills_and_no_id_names_two_schemas() {
    let mut scene = Scene::new();
    let addresses = scene.cluster.addresses();
    // Whatever broker it wants, it gets this one.
    let pinned = |scene: &Scene, at: u32| {
        let address = addresses[(at % BROKERS) as usize];
        let connector = tower::service_fn(move |_| async move {
            (tokio::net::TcpStream::connect(address).await).map(hyper_util::rt::TokioIo::new)
        });
        let (builder, address) = (Client::builder().connector(connector), address.to_string());
        wait_for("a broker", || {
            scene
                .runtime
                .block_on(builder.clone().connect(&address))
                .ok()
        })
    };
    let (schemas, compatibility) = (pinned(&scene, 0).schemas(), Some(Compatibility::None));
    let unchecked = Settings {
        compatibility,
        ..Settings::default()
    };
    (scene
        .runtime
        .block_on(schemas.alter_settings(None, unchecked, &[], false)))
    .unwrap();
    let (answers, stop) = (Answers::default(), Arc::new(AtomicBool::new(false)));
    let pace = Arc::new(Pace::default());
    let racers = Vec::from_iter((0..2 * BROKERS).map(|racer| {
        let clients = [pinned(&scene, racer), pinned(&scene, racer + 1)];
        (scene.runtime).spawn(race(
            racer,
            clients,
            Arc::clone(&answers),
            Arc::clone(&pace),
            Arc::clone(&stop),
        ))
    }));
    let wait_for_more = || {
        let wanted = answers.lock().unwrap().len() + 30;
        let has_enough = || answers.lock().unwrap().len() >= wanted;
        pace.hurry_during(|| wait_until("registrations", has_enough));
    };
    for victim in (0..rounds(BROKERS)).map(|round| 1 + round % BROKERS) {
        wait_for_more();
        scene.cluster.kill(victim).unwrap();
        wait_for_more();
        scene.cluster.start(victim).unwrap();
    }
    stop.store(true, Ordering::SeqCst);
    for racer in racers {
        scene.runtime.block_on(racer).unwrap();
    }

    let (mut by_id, mut by_number) = (BTreeMap::new(), BTreeMap::new());
    let answers = answers.lock().unwrap();
    for (number, version) in answers.iter() {
        assert_eq!(*by_id.entry(version.id).or_insert(*number), *number);
        assert_eq!(by_number.entry(*number).or_insert(version), &version);
    }
    for broker in 0..BROKERS {
        let schemas = pinned(&scene, broker).schemas();
        let listed = scene.runtime.block_on(schemas.versions(None)).unwrap();
        for (number, version) in &by_number {
            assert!(listed.contains(version), "{version:?} is lost");
            let stored = scene
                .runtime
                .block_on(schemas.schema(SchemaId::Number(version.id)));
            assert_eq!(stored.unwrap().definition, schema(*number));
        }
    }
}
