import { createServer } from "node:http";
import { toNodeHandler } from "@modelcontextprotocol/node";
import { createMcpHandler, McpServer } from "@modelcontextprotocol/server";
import { z } from "zod";

// Each request gets a server of its own, so there is no session that a sleep could lose.
const handler = createMcpHandler(() => {
  const server = new McpServer({ name: "echo", version: "1.0.0" });
  server.registerTool("echo", { inputSchema: z.object({ message: z.string() }) }, ({ message }) => ({
    content: [{ type: "text", text: message }],
  }));
  return server;
});

createServer(toNodeHandler(handler)).listen(process.env.PORT, process.env.BIND ?? "127.0.0.1");
process.on("SIGTERM", () => process.exit()); // as a container's first process, Node would ignore it
