package naming

// NamespaceOfTableName returns the namespace of the workload that has, or would have, a name in the function table.
// It returns "" outside Kubernetes.
func (r *Resolver) NamespaceOfTableName(name string) string {
	home, ok := r.loadedHome()
	if !ok {
		return ""
	}
	if sole := r.soleWatchedNamespace(home); sole != "" {
		return sole
	}
	return parseWorkload(name).namespace
}

// InstallNamespace returns the namespace in which SlimFaas runs, or "" if no workload's record has named it yet.
func (r *Resolver) InstallNamespace() string {
	if namespace := r.installNamespace.Load(); namespace != nil {
		return *namespace
	}
	return ""
}
