// Responds with the size of the request body.
require("http").createServer((request, response) => {
  let size = 0;
  request.on("data", chunk => size += chunk.length).on("end", () => {
    response.setHeader("Access-Control-Allow-Origin", "*");
    response.end(String(size));
  });
}).listen(process.env.PORT, "127.0.0.1");
