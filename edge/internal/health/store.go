package health

import "fmt"

// FullStore is a data store that is full or nearly full.
type FullStore struct {
	CapacityBytes uint64
	LimitedByDisk bool // free disk space is the limit, not QUEUE_STORE_BYTES
	Refusing      bool // writes are refused already
}

func findFullStore(store *FullStore) []Issue {
	if store == nil {
		return nil
	}
	const free = "Delete values or files (`slimfaas data ls`), give them a TTL, or "
	issue := Issue{
		Kind: StoreFull, Severity: Warning, Text: "The data store is nearly full.",
		Reason: fmt.Sprintf("QUEUE_STORE_BYTES limits /data to %d bytes.", store.CapacityBytes),
		Remedy: free + "raise QUEUE_STORE_BYTES.",
	}
	if store.LimitedByDisk {
		issue.Reason, issue.Remedy = "The queue's disk has too little free space for more data.", free+"add disk space."
	}
	if store.Refusing {
		issue.Severity, issue.Text = Critical, "The data store is full and refuses writes."
	}
	return []Issue{issue}
}
