package main

// programs is empty, because no local stack runs on Windows.
var programs map[string]func()
