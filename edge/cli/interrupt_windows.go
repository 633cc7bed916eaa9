package cli

// interruptWatch does nothing on Windows, where Ctrl-C reaches every process of the console.
type interruptWatch struct{ reachedOnlyCommand bool }

func watchInterrupt() *interruptWatch { return &interruptWatch{} }

func (*interruptWatch) raise() {}
