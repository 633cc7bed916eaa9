const { execFileSync } = require("child_process");

require("http").createServer((req, res) => {
  const visits = execFileSync("redis-cli", ["-p", "6380", "incr", "visits"]);
  res.end(`visit ${visits}`);
}).listen(process.env.PORT);
