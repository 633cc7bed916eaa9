// Calls each base address with Node's fetch.
async function step(name, call) {
  try {
    console.log(`${name}: ${await call()}`)
  } catch (e) {
    console.log(`${name}: ${e} ${e.cause ?? ''}`)
  }
}

const post = (url, body, more) => fetch(url, { method: 'POST', body, signal: AbortSignal.timeout(30_000), ...more })
const text = async (answer) => (await answer).text()
const status = async (answer) => {
  const a = await answer
  await a.arrayBuffer()
  return a.status
}

async function* pieces() {
  for (let i = 0; i < 30; i++) {
    yield new Uint8Array(10_000)
    await new Promise(setImmediate)
  }
}

for (const base of process.argv.slice(2)) {
  console.log('--')
  await step('get', () => text(fetch(base + '/there')))
  await step('post', () => text(post(base + '/count', 'hello')))
  await step('stream', () => text(post(base + '/count', pieces(), { duplex: 'half' })))
  await step('redirect', () => text(fetch(base + '/redirect')))
  await step('after early answers', async () => {
    let kept = 0
    for (let i = 0; i < 20; i++) {
      const early = await status(post(base + '/early/401', new Uint8Array(100_000)))
      const next = await status(post(base + '/count', 'x'))
      kept += early === 401 && next === 200 ? 1 : 0
    }
    return kept
  })
  await step('large upload', () => status(post(base + '/early/413', new Uint8Array(20_000_000))))
}
