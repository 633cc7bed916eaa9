const { text } = require('node:stream/consumers')

require('node:http').createServer(async (request, response) => {
  if (request.url === '/prices') console.log(request.method, request.url, await text(request))
  response.end()
}).listen(process.env.PORT)
