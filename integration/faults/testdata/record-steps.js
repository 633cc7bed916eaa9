// Records each request as a row of the table "steps", and fails every tenth attempt instead.
const psql = require('node:child_process').spawn('psql', ['-X', '-v', 'ON_ERROR_STOP=1', process.argv[2]],
  {stdio: ['pipe', 'pipe', 'inherit']});
psql.on('exit', () => process.exit(1));
const uncommitted = [];
require('node:readline').createInterface({input: psql.stdout}).on('line', () => uncommitted.shift().end());

let attempts = 0;
require('node:http').createServer({keepAliveTimeout: 0}, (request, response) => {
  if (request.method !== 'POST') return response.end();
  if (++attempts % 10 === 0) return response.writeHead(500).end();
  const isMessage = 'slimfaas-stream-name' in request.headers;
  const key = Number(request.headers['slimfaas-ordering-key']);
  uncommitted.push(response);
  psql.stdin.write(`INSERT INTO steps VALUES (${isMessage}, ${key}, ${Number(request.url.slice(1))}, ${process.pid});\n`);
}).listen(process.env.PORT, '127.0.0.1');
