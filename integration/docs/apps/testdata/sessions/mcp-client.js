// mcp-client.js URL CLIENTS CALLS: clients at the same time, each with a session, use a tool of the server.
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";

const [url, clients, calls] = [process.argv[2], +process.argv[3], +process.argv[4]];
let connected = 0, answered = 0;
await Promise.all(Array.from({ length: clients }, async (_, i) => {
  const client = new Client({ name: `client-${i}`, version: "1.0.0" });
  try {
    await client.connect(new StreamableHTTPClientTransport(new URL(url)));
    connected++;
    for (let n = 0; n < calls; n++) {
      const result = await client.callTool({ name: "echo", arguments: { message: `${i}/${n}` } });
      if (JSON.stringify(result).includes(`${i}/${n}`)) answered++;
    }
    await client.close();
  } catch (e) { console.error(`client ${i}: ${e.message}`); }
}));
console.log(`connected ${connected}, answered ${answered}`);
process.exit(0);
