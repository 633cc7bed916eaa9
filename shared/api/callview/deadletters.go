package callview

// DeadLetterCount is one element of GET /dead-letters: the number of dead letters of one function.
type DeadLetterCount struct {
	Function    string `json:"Function"`
	DeadLetters int    `json:"Dead"`
}
