//! Which orders were paid within ten minutes, which were not, and which payments came too late.

use std::time::Duration;

use highwater_streams::{App, Error, Late, Topic, Within};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    id: String,
    cents: u64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Payment {
    order: String,
    cents: u64,
}

#[derive(Clone, Serialize, Deserialize)]
enum Outcome {
    Paid,
    TooLittle,
    Unpaid,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let brokers = std::env::var("HIGHWATER_BROKERS").unwrap_or("127.0.0.1:7410".to_owned());
    checkout().run(&brokers).await
}

pub(crate) fn checkout() -> App {
    let orders: Topic<String, Order> = Topic::json("orders");
    let payments: Topic<u64, Payment> = Topic::json("payments").disorder(Duration::from_secs(30));
    let outcomes: Topic<String, Outcome> = Topic::json("outcomes");
    let late: Topic<String, Late<Payment>> = Topic::json("late-payments");

    let app = App::new("checkout");
    let payments = app
        .stream(&payments)
        .key_by(|payment| payment.order.clone());
    let ten_minutes = Within::after(Duration::from_mins(10)).grace(Duration::from_mins(1));
    let joined = app.stream(&orders).join(&payments, ten_minutes);
    joined
        .left(|order, payment| match payment {
            Some(payment) if payment.cents >= order.cents => Outcome::Paid,
            Some(_) => Outcome::TooLittle,
            None => Outcome::Unpaid,
        })
        .to(&outcomes);
    joined.late_right().to(&late);
    app
}
