require('node:http').createServer((request, response) => {
  const key = request.headers['slimfaas-ordering-key']
  if (key) console.log(key, request.url)
  const isBroken = request.url === '/paid' && !require('node:fs').existsSync('fixed')
  response.writeHead(isBroken ? 500 : 200).end()
}).listen(process.env.PORT)
