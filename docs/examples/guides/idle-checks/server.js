let started = false;
require("http").createServer((req, res) => {
  if (req.url === "/start") started = true;
  const active = started && !require("fs").existsSync("done") ? 1 : 0;
  res.end(JSON.stringify({ active }) + "\n");
}).listen(process.env.PORT);
