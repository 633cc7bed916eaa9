// Calls each base address with Node's http module, as axios, got and most libraries do, on kept connections.
import http from 'node:http'

const agent = new http.Agent({ keepAlive: true, maxSockets: 1 })

function send(method, url, ...body) {
  return new Promise((resolve, reject) => {
    const request = http.request(url, { method, agent, timeout: 30_000 }, (answer) => {
      let text = ''
      answer.setEncoding('utf8').on('data', (s) => (text += s)).on('error', reject).on('end', () => resolve({ status: answer.statusCode, to: answer.headers.location, text }))
    })
    request.on('error', reject).on('timeout', () => request.destroy(new Error('no answer in 30 s')))
    if (body.length === 1) return request.end(body[0])
    for (const piece of body) request.write(piece)
    request.end()
  })
}

async function step(name, call) {
  try {
    console.log(`${name}: ${await call()}`)
  } catch (e) {
    console.log(`${name}: ${e}`)
  }
}

for (const base of process.argv.slice(2)) {
  console.log('--')
  await step('get', async () => (await send('GET', base + '/there')).text)
  await step('post', async () => (await send('POST', base + '/count', 'hello')).text)
  await step('stream', async () => (await send('POST', base + '/count', ...Array(30).fill(Buffer.alloc(10_000)))).text)
  await step('redirect', async () => (await send('GET', new URL((await send('GET', base + '/redirect')).to, base))).text)
  await step('after early answers', async () => {
    let kept = 0
    for (let i = 0; i < 20; i++) {
      const early = (await send('POST', base + '/early/401', Buffer.alloc(50_000), Buffer.alloc(50_000))).status
      const next = (await send('POST', base + '/count', 'x')).status
      kept += early === 401 && next === 200 ? 1 : 0
    }
    return kept
  })
  await step('large upload', async () => (await send('POST', base + '/early/413', Buffer.alloc(20_000_000))).status)
}
agent.destroy()
