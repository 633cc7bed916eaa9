package callview

// CancelResult is the response to cancelling waiting calls.
type CancelResult struct {
	Cancelled uint64 `json:"Cancelled"`
}

// RetryResult is the response to retrying waiting calls now.
type RetryResult struct {
	Retried uint64 `json:"Retried"`
}

// RedriveResult is the response to queueing dead letters again.
type RedriveResult struct {
	Redriven uint64 `json:"Redriven"`
}

// PurgeResult is the response to deleting dead letters.
type PurgeResult struct {
	Purged uint64 `json:"Purged"`
}
