if (!require("fs").existsSync("config.json")) {
  console.error("Error: config.json is missing");
  process.exit(1);
}
require("http").createServer((req, res) => res.end("ok\n")).listen(process.env.PORT);
