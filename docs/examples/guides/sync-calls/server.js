const server = require("http").createServer((req, res) => {
  res.end(`${req.method} ${req.url}\n`);
});
setTimeout(() => server.listen(process.env.PORT), 1000);
