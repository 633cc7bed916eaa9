// A web server that responds with the result of a BullMQ job, or the worker that runs the job. The response also has
// the seconds that each took to start and connect.
const http = require('node:http')
const { Queue, QueueEvents, Worker } = require('bullmq')
const [role, port] = process.argv.slice(2)
const options = { connection: { host: '127.0.0.1', port: Number(port), retryStrategy: () => 50 } }

// The delay would show if the members started one after another.
setTimeout(async () => {
  if (role === 'worker') {
    const worker = new Worker('work', () => started, options).on('error', console.error)
    const started = worker.waitUntilReady().then(() => process.uptime())
    return
  }
  const queue = new Queue('work', options).on('error', console.error)
  const events = new QueueEvents('work', { ...options, lastEventId: '0' }).on('error', console.error)
  await Promise.all([queue.waitUntilReady(), events.waitUntilReady()])
  const startSeconds = process.uptime()
  http.createServer(async (req, res) => {
    const job = await queue.add('job', {})
    res.end(`done ${startSeconds} ${await job.waitUntilFinished(events)}`)
  }).listen(process.env.PORT, '127.0.0.1')
}, 1500)
