// A chat as in socket.io's own tutorial: what one says, all in the room hear.
import { createServer } from "node:http";
import { Server } from "socket.io";

const server = createServer((_, answer) => answer.end("chat\n"));
const io = new Server(server, { path: "/socket.io/" });
io.on("connection", (socket) => {
  socket.on("join", (room, joined) => { socket.join(room); joined(); });
  socket.on("say", (room, text, heard) => { io.to(room).emit("said", text); heard(); });
});
server.listen(process.env.PORT, "127.0.0.1");
