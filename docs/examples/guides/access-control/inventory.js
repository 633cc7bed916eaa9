require("http").createServer((request, response) => response.end("3 in stock\n")).listen(process.env.PORT);
