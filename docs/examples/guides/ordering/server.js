require('node:http').createServer((request, response) => {
  const key = request.headers['slimfaas-ordering-key']
  if (key) console.log(key, request.url)
  response.writeHead(request.url === '/paid' ? 500 : 200).end()
}).listen(process.env.PORT)
