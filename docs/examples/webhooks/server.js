// Verifies webhooks against the time at which SlimFaas accepted them, instead of the time of delivery.
const { timingSafeEqual } = require('node:crypto')
const { createServer } = require('node:http')
const { buffer } = require('node:stream/consumers')
const { Webhook } = require('standardwebhooks')
const Stripe = require('stripe')

const toleranceSeconds = 300

function verifyStripe(body, headers, acceptedAt) {
  const secret = process.env.STRIPE_SECRET
  return Stripe.webhooks.constructEvent(body, headers['stripe-signature'], secret, toleranceSeconds, undefined, acceptedAt)
}

// Webhook.verify always uses the clock, so check the timestamp here and let the library compute the signature.
function verifyStandard(body, headers, acceptedAt) {
  const signedAt = Number(headers['webhook-timestamp']) * 1000
  if (!(Math.abs(acceptedAt - signedAt) <= toleranceSeconds * 1000)) throw new Error('timestamp outside the tolerance')
  const webhook = new Webhook(process.env.STANDARD_SECRET)
  const expected = Buffer.from(webhook.sign(headers['webhook-id'], new Date(signedAt), body))
  const signatures = (headers['webhook-signature'] ?? '').split(' ').map(text => Buffer.from(text))
  if (!signatures.some(s => s.length === expected.length && timingSafeEqual(s, expected))) throw new Error('no matching signature')
  return JSON.parse(body)
}

createServer(async (request, response) => {
  const acceptedAt = Number(request.headers['slimfaas-accepted-at'] ?? Date.now()) // sync calls have no such header
  const verify = request.url.startsWith('/stripe') ? verifyStripe : verifyStandard
  try {
    const event = verify(await buffer(request), request.headers, acceptedAt)
    console.log('received', event.type)
    response.writeHead(204).end()
  } catch (error) {
    response.writeHead(400).end(error.message)
  }
}).listen(process.env.PORT, '127.0.0.1')
