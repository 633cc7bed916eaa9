// mcp-restart.js URL COMMAND...: clients use a tool of the server without pause while the command runs. As the protocol
// requires, a client whose session is refused starts a new one.
import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";

const [url, command, ...args] = process.argv.slice(2);
async function connect() {
  const client = new Client({ name: "client", version: "1.0.0" });
  await client.connect(new StreamableHTTPClientTransport(new URL(url)));
  return client;
}
const clients = [];
while (clients.length < 4) clients.push(await connect());

let isDone = false, answered = 0, failed = 0, firstLossAt = Infinity;
const callers = clients.map(async (client) => {
  while (!isDone) {
    try {
      await client.callTool({ name: "echo", arguments: { message: "hello" } });
      answered++;
    } catch (e) {
      if (e.code !== 400 && e.code !== 404) { failed++; console.error(e.message); }
      firstLossAt = Math.min(firstLossAt, Date.now());
      await client.close();
      client = await connect();
    }
    await sleep(100);
  }
});
await sleep(1000); // each client opens its event stream
const startedAt = Date.now();
await promisify(execFile)(command, args);
const took = Date.now() - startedAt;
isDone = true;
await Promise.all(callers);
console.log(`took ${took} ms, first session lost after ${firstLossAt - startedAt} ms, answered ${answered}, failed ${failed}`);
process.exit(0);
