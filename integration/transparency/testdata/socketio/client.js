// Usage: client.js URL HOST SECONDS [CA_FILE]
// Fails unless a quiet and a busy connection both last that long, as WebSockets.
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { setTimeout as sleep } from "node:timers/promises";
import { io } from "socket.io-client";

const [address, host, seconds, caFile] = process.argv.slice(2);
const url = new URL(address);
const loopback = { address: url.hostname, family: 4 };
url.hostname = host;
const agent = new (caFile ? https : http).Agent({
  ca: caFile && readFileSync(caFile),
  lookup: (name, options, done) => process.nextTick(done, null, options.all ? [loopback] : loopback.address, 4),
});

function fail(reason) {
  console.error(`after ${Math.round(process.uptime())} s:`, reason);
  process.exit(1);
}

async function stayConnected(intervalSeconds) {
  const socket = io(url.origin, { agent, forceNew: true, reconnection: false, timeout: 120_000 });
  socket.on("connect_error", fail).on("disconnect", fail);
  await socket.emitWithAck("hello");
  for (const end = Date.now() + seconds * 1000; Date.now() < end - 10; ) {
    await sleep(intervalSeconds * 1000);
    await socket.emitWithAck("hello");
  }
  if (socket.io.engine.transport.name !== "websocket") fail("the connection was not upgraded");
}

await Promise.all([stayConnected(1), stayConnected(seconds)]);
process.exit(0);
