const { text } = require('node:stream/consumers')

require('node:http').createServer(async (request, response) => {
  if (request.url === '/new') {
    const order = await text(request)
    console.log(request.method, request.url, 'from', request.headers['slimfaas-stream-name'], order)
    if (!order.includes('"id"')) response.statusCode = 400
  }
  response.end()
}).listen(process.env.PORT)
