package manifest

// FunctionNames returns the name of each function.
func FunctionNames(functions []Function) (names []string) {
	for i := range functions {
		names = append(names, functions[i].Name)
	}
	return names
}
