// Node's own server, with what applications do that is right and seldom.
const { once } = require("node:events");
const http = require("node:http");
const { setImmediate } = require("node:timers/promises");

const chunk = Buffer.alloc(64 << 10); // for /large
const places = 2; // for /busy
let working = 0;

http.createServer(async (request, response) => {
  const url = new URL(request.url, "http://function");
  const say = (status, text) => // without Content-Type
    response.writeHead(status, { "Content-Length": Buffer.byteLength(text) }).end(text);
  switch (url.pathname) {
    case "/missing":
      return say(404, "there is no such page\n");
    case "/stream": // a line each 100 ms
      for (let i = 0; i < Number(url.searchParams.get("lines")); i++) {
        response.write(`${i}\n`);
        await new Promise((done) => setTimeout(done, 100));
      }
      return response.end("end\n");
    case "/hints":
      response.writeEarlyHints({ link: "</a.css>; rel=preload; as=style" });
      response.writeEarlyHints({ link: "</b.css>; rel=preload; as=style" });
      return say(200, "hinted\n");
    case "/twice": // as applications do that pass on the headers of another answer
      response.setHeader("Transfer-Encoding", ["chunked", "chunked"]);
      response.write("once, ");
      return response.end("whole\n");
    case "/words": // of its own, and the names of the request as they came
      response.writeHead(401, "Token expired", ["X-My-ID", "7"]);
      return response.end(request.rawHeaders.filter((_, i) => i % 2 === 0).join(" "));
    case "/large":
      for (let i = 0; i < 16 * Number(url.searchParams.get("mib")); i++) {
        if (!response.write(chunk)) await once(response, "drain");
        await setImmediate(); // otherwise a fast reader keeps the server from accepting connections
      }
      return response.end();
    case "/loud":
      console.log("x".repeat(3e6) + "end of the line");
      return say(200, "said\n");
    case "/busy": // two at once, each for 50 ms
      if (working >= places) return say(429, "busy\n");
      working++;
      await new Promise((done) => setTimeout(done, 50));
      working--;
      return say(200, "done\n");
  }
  let length = 0, sum = 0;
  for await (const part of request) {
    length += part.length;
    for (let i = 0; i < part.length; i++) sum += part[i];
  }
  say(200, `${request.method} ${request.url} ${length} ${sum}\n`);
}).listen(Number(process.argv[2]), "127.0.0.1");
