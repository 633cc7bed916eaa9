let loaded = false;
setTimeout(() => (loaded = true), 2000);

require("http").createServer((req, res) => {
  if (req.url === "/ready") return res.writeHead(loaded ? 200 : 503).end();
  res.end(loaded ? "42 products\n" : "0 products\n");
}).listen(process.env.PORT);
