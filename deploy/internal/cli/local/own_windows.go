package local

// own: on Windows nobody runs a local stack that could be asked.
func own(string) bool { return false }
