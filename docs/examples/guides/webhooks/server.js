const { text } = require('node:stream/consumers')

require('node:http').createServer(async (request, response) => {
  const url = new URL(request.url, 'http://shop')
  if (url.searchParams.has('validationToken')) return response.end(url.searchParams.get('validationToken'))
  if (url.pathname === '/hooks') console.log('received', await text(request))
  response.end()
}).listen(process.env.PORT)
