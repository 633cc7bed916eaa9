// Acknowledges each "hello".
import { createServer } from "node:http";
import { Server } from "socket.io";

const server = createServer((request, response) => response.end());
new Server(server).on("connection", socket => socket.on("hello", acknowledge => acknowledge()));
server.listen(process.env.PORT, "127.0.0.1");
