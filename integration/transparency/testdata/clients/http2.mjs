// Calls each base address over HTTP/2 by prior knowledge, with Node's http2 module: all calls are streams of one connection.
import http2 from 'node:http2'

async function step(name, call) {
  try {
    console.log(`${name}: ${await call()}`)
  } catch (e) {
    console.log(`${name}: ${e}`)
  }
}

for (const base of process.argv.slice(2)) {
  const { origin } = new URL(base)
  const pathname = base.slice(origin.length)
  const session = http2.connect(origin, { maxSessionMemory: 100 }) // megabytes, for the large upload
  session.on('error', (e) => console.log(`the connection: ${e}`))

  const send = (method, path, ...body) =>
    new Promise((resolve, reject) => {
      const stream = session.request({ ':method': method, ':path': path }, { endStream: body.length === 0 })
      let head, text = ''
      stream.setTimeout(30_000, () => stream.close(http2.constants.NGHTTP2_CANCEL))
      stream.setEncoding('utf8').on('response', (h) => (head = h)).on('data', (s) => (text += s)).on('error', reject)
      stream.on('close', () => (head ? resolve({ status: head[':status'], to: head.location, text }) : reject(new Error('no answer'))))
      for (const piece of body) stream.write(piece)
      if (body.length > 0) stream.end()
    })

  console.log('--')
  await step('get', async () => (await send('GET', pathname + '/there')).text)
  await step('post', async () => (await send('POST', pathname + '/count', 'hello')).text)
  await step('stream', async () => (await send('POST', pathname + '/count', ...Array(30).fill(Buffer.alloc(10_000)))).text)
  await step('redirect', async () => (await send('GET', new URL((await send('GET', pathname + '/redirect')).to, base).pathname)).text)
  await step('after early answers', async () => {
    let kept = 0
    for (let i = 0; i < 20; i++) {
      const early = (await send('POST', pathname + '/early/401', Buffer.alloc(50_000), Buffer.alloc(50_000))).status
      const next = (await send('POST', pathname + '/count', 'x')).status
      kept += early === 401 && next === 200 ? 1 : 0
    }
    return kept
  })
  await step('large upload', async () => (await send('POST', pathname + '/early/413', Buffer.alloc(20_000_000))).status)
  session.close()
}
