// A small shop's topics and groups, made up, so that the console has something to show.

const CITIES = ["Lisbon", "Oslo", "Kraków", "Zürich", "Ghent", "Turin", "Tallinn"];
const GOODS = ["kettle", "desk lamp", "notebook", "rain jacket", "coffee beans", "headphones"];

/** The same for the same number. */
const chance = (n) => Math.abs(Math.sin(n * 12.9898) * 43758.5453) % 1;

/** A few customers order much more than the others. */
export function order(n, timestamp) {
  const customer = `customer-${1000 + Math.floor(400 * chance(n) ** 7)}`;
  const pick = (all, salt) => all[Math.floor(all.length * chance(n + salt))];
  const value = {
    order: 480_000 + n,
    item: pick(GOODS, 0.3),
    cents: 500 + Math.floor(12_000 * chance(n + 0.5)),
    ship_to: { city: pick(CITIES, 0.7) },
  };
  return { key: customer, value, headers: { source: pick(["web", "app"], 0.9) }, timestamp };
}

const SHIPMENT = `syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
message Shipment { int64 order = 1; string carrier = 2; repeated string parcels = 3;
google.protobuf.Timestamp sent_at = 4; }`;

/** One subject of each format. That of the payments has two versions. */
async function addSchemas(cluster) {
  const payment = (cents, ...more) => {
    const fields = [{ name: "order", type: "long" }, { name: "cents", type: cents }, ...more];
    return JSON.stringify({ type: "record", name: "Payment", namespace: "shop", fields });
  };
  await cluster.cli("schema add payments-value -", payment("int"));
  const currency = { name: "currency", type: "string", default: "EUR" };
  await cluster.cli("schema add payments-value -", payment("long", currency));
  await cluster.cli("schema add shipments-value -", SHIPMENT);
  const customer = { type: "object", properties: { name: { type: "string" } } };
  await cluster.cli("schema add customers-value -", JSON.stringify(customer));
}

/** Six hours of orders, one group that follows them, and one that has stopped. */
export async function openShop(cluster) {
  await cluster.create("orders", 6);
  await cluster.create("payments", 3, { config: { "retention.ms": "30d" } });
  await cluster.create("customers", 3, { compact: true });
  const [count, hours] = [12_000, 6 * 3_600_000];
  const start = Date.now() - hours;
  const timeOf = (share) =>
    Math.round(start + hours * (share + 0.05 * Math.sin(4 * Math.PI * share)));
  const orders = [...Array(count).keys()].map((n) => order(n, timeOf(n / count)));
  await cluster.api("POST /topics/orders/records", { body: orders });
  await addSchemas(cluster);
  const payments = orders.slice(-4000).map(({ key, timestamp, value: { order, cents } }) => ({
    key,
    timestamp,
    value: { order, cents },
  }));
  await cluster.api("POST /topics/payments/records?schema=payments-value", { body: payments });
  await cluster.api("POST /topics/customers/records", { body: orders.slice(-300) });
  await cluster.cli("group seek shipping --to @-40m --topics orders");
  cluster.begin(["consume", "orders", "-g", "billing", "--client-id", "billing"], {
    stdio: "ignore",
  });
}
