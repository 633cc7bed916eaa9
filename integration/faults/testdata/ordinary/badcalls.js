// A server on which some requests crash the process, get no response, or are always refused.
require("http").createServer((request, response) => {
  request.resume()
  switch (request.url) {
    case "/crash":
      return setTimeout(() => { throw new Error("bad call") }, 10)
    case "/hang":
      return
    case "/busy":
      return response.writeHead(429, { "Retry-After": "1" }).end()
    default:
      setTimeout(() => response.end(), 20)
  }
}).listen(process.env.PORT, "127.0.0.1")
