// Like IIS, it logs in a connection with NTLMv2, and accepts a reply only to that connection's last challenge. Every
// user has the password "password". The response body is the connection's user.
const crypto = require("crypto");

const passwordHash = Buffer.from("8846f7eaee8fb117ad06bdd830b7586c", "hex");
const hmac = (key, ...parts) => crypto.createHmac("md5", key).update(Buffer.concat(parts)).digest();

function challengeMessage(challenge) {
  const message = Buffer.alloc(48);
  message.write("NTLMSSP\0\x02");
  message.writeUInt32LE(0x80201, 20); // Unicode, NTLM, extended session security
  challenge.copy(message, 24);
  return message.toString("base64");
}

function verifiedUser(message, challenge) {
  const field = at => message.subarray(message.readUInt32LE(at + 4)).subarray(0, message.readUInt16LE(at));
  const reply = field(20);
  const user = field(36).toString("utf16le");
  const key = hmac(passwordHash, Buffer.from(user.toUpperCase(), "utf16le"), field(28));
  return hmac(key, challenge, reply.subarray(16)).equals(reply.subarray(0, 16)) ? user : undefined;
}

function serve(request, response) {
  const connection = request.socket;
  const message = Buffer.from(request.headers.authorization?.slice("NTLM ".length) ?? "", "base64");
  let offer = "NTLM";
  if (message[8] === 1) {
    connection.user = undefined;
    connection.challenge = crypto.randomBytes(8);
    offer += " " + challengeMessage(connection.challenge);
  } else if (message[8] === 3) {
    connection.user = connection.challenge && verifiedUser(message, connection.challenge);
    connection.challenge = undefined;
  }
  if (!connection.user) {
    response.statusCode = 401;
    response.setHeader("WWW-Authenticate", offer);
  }
  request.resume().on("end", () => response.end(`${connection.user ?? "nobody"}\n`));
}

require("http").createServer({keepAliveTimeout: 120_000}, serve).listen(process.env.PORT, "127.0.0.1");
