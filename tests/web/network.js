// Stands before the peer ports of a cluster, and holds back the bytes of some connections.

import { once } from "node:events";
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { connect, createServer } from "node:net";
import { Cluster, freePort } from "./cluster.js";

/** Starts three brokers that reach each other through `cluster.network`. */
export async function startWithNetwork(t, { logins, settings = () => ({}) } = {}) {
  const doors = [await freePort(), await freePort(), await freePort()];
  const network = new Network();
  t.after(() => network.close());
  const through = (id, cluster) => {
    network.open(cluster, id, doors[id - 1]);
    return {
      "cluster.seeds": doors.map((door, at) => `${at + 1}@127.0.0.1:${door}`).join(),
      "server.peer.advertised": `127.0.0.1:${doors[id - 1]}`,
      ...settings(id),
    };
  };
  const cluster = await Cluster.start({ logins, settings: through });
  t.after(() => cluster.stop());
  return Object.assign(cluster, { network });
}

class Network {
  servers = [];
  links = new Set();
  isCut = () => false;

  open(cluster, to, door) {
    const server = createServer({ noDelay: true }, (caller) => {
      const port = cluster.brokers.get(to).peer;
      const ends = [caller, connect({ port, host: "127.0.0.1", noDelay: true })];
      const link = { to, ends, from: () => brokerAt(cluster, caller) };
      this.links.add(link);
      for (const [one, other] of [ends, ends.toReversed()]) {
        one.on("data", (bytes) => other.write(bytes)).on("error", () => {});
        once(one, "close")
          .catch(() => {})
          .then(() => this.links.delete(link) && other.end());
      }
      this.apply(link);
    });
    this.servers.push(server.listen(door, "127.0.0.1"));
  }

  /** Nothing reaches or leaves this broker. */
  isolate(id) {
    this.cut((link) => link.to === id || link.from() === id);
  }

  /** This broker gets no news, and can still call the others. */
  deafen(id) {
    this.cut((link) => link.to === id);
  }

  heal() {
    this.cut(() => false);
  }

  cut(isCut) {
    this.isCut = isCut;
    for (const link of this.links) this.apply(link);
  }

  apply(link) {
    const isCut = this.isCut(link);
    for (const end of link.ends) isCut ? end.pause() : end.resume();
  }

  close() {
    for (const server of this.servers) server.close();
    for (const end of [...this.links].flatMap((link) => link.ends)) end.destroy();
  }
}

/** The broker whose process has the other end of a connection. */
function brokerAt(cluster, { remotePort, localPort }) {
  const port = (address) => Number.parseInt(address?.split(":")[1], 16);
  const rows = readFileSync("/proc/net/tcp", "utf8").split("\n");
  const fields = rows.map((row) => row.trim().split(/\s+/));
  const inode = fields.find((it) => port(it[1]) === remotePort && port(it[2]) === localPort)?.[9];
  const has = ({ pid }) =>
    readdirSync(`/proc/${pid}/fd`).some((number) => {
      try {
        return readlinkSync(`/proc/${pid}/fd/${number}`) === `socket:[${inode}]`;
      } catch {
        // It was closed meanwhile.
        return false;
      }
    });
  return [...cluster.brokers].find(([, broker]) => has(broker.process))?.[0];
}
