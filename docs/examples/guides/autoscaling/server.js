require("http").createServer((req, res) => {
  setTimeout(() => res.end("done\n"), req.url === "/slow" ? 1000 : 0);
}).listen(process.env.PORT);
