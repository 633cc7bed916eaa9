package callview

// EventResult is the outcome of delivering an event to one replica.
type EventResult struct {
	Function   string `json:"Function"`
	Replica    string `json:"Replica"`
	Status     uint32 `json:"Status"` // 0 if there was no response
	Attempts   uint32 `json:"Tries"`
	Error      string `json:"Error"` // empty if delivered
	DurationMs uint64 `json:"DurationMs"`
}
