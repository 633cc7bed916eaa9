package health

import "fmt"

// FullStore is a data store that is full or nearly full.
type FullStore struct {
	CapacityBytes uint64
	LimitedByDisk bool // and not by QUEUE_STORE_BYTES
	Refusing      bool // writes are refused already
}

func findFullStore(store *FullStore) []Trouble {
	if store == nil {
		return nil
	}
	const free = "Delete values or files (`slimfaas data ls`), give them a TTL, or "
	t := Trouble{
		Kind: StoreFull, Tone: Warn, Text: "The data store is nearly full.",
		Why: fmt.Sprintf("QUEUE_STORE_BYTES limits /data to %d bytes.", store.CapacityBytes),
		Do:  free + "raise QUEUE_STORE_BYTES.",
	}
	if store.LimitedByDisk {
		t.Why, t.Do = "The queue's disk has too little free space for more data.", free+"add disk space."
	}
	if store.Refusing {
		t.Tone, t.Text = Bad, "The data store is full and refuses writes."
	}
	return []Trouble{t}
}
