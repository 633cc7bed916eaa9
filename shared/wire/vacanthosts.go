package wire

// VacantHostsRecord names the record whose vacant_hosts lists the entries of SlimFaas/Host that wait for the return of
// their owner, so that edges respond with 503 instead of 404. It is named like a job's record, and is no function.
const VacantHostsRecord = "job//vacant-hosts"
