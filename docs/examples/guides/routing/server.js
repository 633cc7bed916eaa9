require("http").createServer((req, res) => {
  res.end(`host=${req.headers.host} path=${req.url}\n`);
}).listen(process.env.PORT);
