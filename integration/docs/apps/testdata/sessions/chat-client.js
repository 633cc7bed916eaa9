// chat-client.js URL PEOPLE MESSAGES: people talk to themselves, each in a room of his own, by HTTP polling, which needs one replica.
import { io } from "socket.io-client";

const [url, people, messages] = [process.argv[2], +process.argv[3], +process.argv[4]];
const { origin, pathname } = new URL(url);
let sent = 0, heard = 0, broken = 0;
await Promise.all(Array.from({ length: people }, async (_, i) => {
  const room = `room-${i}`;
  const socket = io(origin, { path: pathname.replace(/\/$/, "") + "/socket.io/", transports: ["polling"], withCredentials: true, forceNew: true });
  socket.on("connect_error", () => broken++);
  socket.on("disconnect", (why) => { if (why !== "io client disconnect") broken++; });
  const all = new Promise((done) => {
    let mine = 0;
    socket.on("said", () => { heard++; if (++mine === messages) done(); });
    setTimeout(done, 60_000).unref();
  });
  await socket.timeout(60_000).emitWithAck("join", room);
  for (let n = 0; n < messages; n++) {
    await socket.timeout(60_000).emitWithAck("say", room, `message ${n}`);
    sent++;
  }
  await all;
  socket.disconnect();
}));
console.log(`sent ${sent}, heard ${heard}, broken ${broken}`);
process.exit(0);
