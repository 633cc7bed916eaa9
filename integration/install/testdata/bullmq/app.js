// A web server that responds with the result of a BullMQ job, or the worker that runs the job. The response also has
// the start times of both, in seconds.
const { Queue, QueueEvents, Worker } = require('bullmq')
const [role, port] = process.argv.slice(2)
const options = { connection: { host: '127.0.0.1', port: Number(port), retryStrategy: () => 50 } }

// The delay would show if the members started one after another.
setTimeout(() => {
  const startSeconds = process.uptime()
  if (role === 'worker') {
    new Worker('work', async () => startSeconds, options).on('error', console.error)
    return
  }
  const queue = new Queue('work', options).on('error', console.error)
  const events = new QueueEvents('work', { ...options, lastEventId: '0' }).on('error', console.error)
  require('node:http').createServer(async (req, res) => {
    const job = await queue.add('job', {})
    res.end(`done ${startSeconds} ${await job.waitUntilFinished(events)}`)
  }).listen(process.env.PORT, '127.0.0.1')
}, 1500)
