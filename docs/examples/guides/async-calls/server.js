require('node:http').createServer((request, response) => {
  if (request.url === '/report') return response.end('42 orders\n')
  if (request.url === '/export') return response.writeHead(202).end() // finishes later
  if (request.url === '/invoice') return response.writeHead(400).end('no customer\n')
  response.end('ok\n')
}).listen(process.env.PORT)
