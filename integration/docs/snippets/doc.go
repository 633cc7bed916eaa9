// Package snippets tests the examples in README.md and docs/. The first line of a fenced code block determines
// what happens to it:
//
//	```console         Each line that starts with "$ " is typed into a shell, and the lines after it are compared
//	                   with its output. A command that is shown without output must succeed.
//	```console retry   The same, but each command is repeated until it has that result.
//	```LANG file=NAME  The block is saved as NAME in the shell's working directory.
//	```yaml            The block must pass `slimfaas validate`. It may be a bare list of annotations.
//	```yaml other      The block is for another program, and only has to be well-formed.
//
// Other blocks, such as sh and text, are not run. A page that contains <!-- files: PATH --> starts with the
// files of the directory at that relative path. If PATH is a page, it starts with the first version of each file.
//
// In the expected output, "…" matches any text, and a line with only "…" matches any lines. Durations, times,
// dates and IDs match others of their kind, and spacing is ignored.
//
// Each page gets one shell, with a network and a process namespace of its own, so the default ports are free.
// The shell starts in the directory /home/you/shop.
//
// Commands and their output go out of date whenever a flag or a message changes, and a test with its own copy of them
// would not check what readers see. So the test reads the pages themselves. The price is that rewording a message can
// require editing a page, that each guide must be self-contained and use short timeouts, and that the test needs Linux.
// It does not cover Docker and Kubernetes commands.
package snippets
