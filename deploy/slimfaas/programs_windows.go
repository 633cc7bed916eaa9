package main

// mainByProgramName is empty, because no local stack runs on Windows.
var mainByProgramName map[string]func()
