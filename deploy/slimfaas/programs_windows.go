package main

// mainByProgramName maps the name under which this executable is started (edge, queue or scaler) to the main
// function of that server. It is empty on Windows, where the CLI cannot run those servers locally.
var mainByProgramName map[string]func()
