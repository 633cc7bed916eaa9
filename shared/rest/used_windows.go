package rest

import "time"

// processorTime counts all time as used, so nothing rests. On Windows there is only the command for people.
func processorTime() time.Duration { return time.Duration(time.Now().UnixNano()) }
