// Makes an async call and prints its state and result. api.d.ts is generated from openapi.json.
import createClient from 'openapi-fetch'
import type { paths } from './api.js'

declare const process: { argv: string[] }

const client = createClient<paths>({ baseUrl: process.argv[2] })

const submitted = await client.POST('/async-function/{function}/{path}', {
  params: { path: { function: 'shop', path: 'health' }, header: { 'SlimFaas-Keep-Result': '1h' } },
})
const callId = submitted.response.headers.get('SlimFaas-Element-Id')
if (!callId) throw new Error(`the call was not accepted: ${submitted.error?.detail}`)

const call = await client.GET('/async-calls/{callId}', { params: { path: { callId }, query: { wait: '60s' } } })
if (!call.data) throw new Error(`the call was not found: ${call.error.detail}`)

const result = await client.GET('/async-calls/{callId}/result', { params: { path: { callId } }, parseAs: 'text' })
console.log(call.data.State, call.data.LastStatus, result.data)
