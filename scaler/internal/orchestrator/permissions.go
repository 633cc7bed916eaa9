package orchestrator

// PermissionReporter is an Orchestrator whose requests are subject to RBAC.
type PermissionReporter interface {
	// MissingPermissions returns the permissions that were denied when they were last needed, in a stable order.
	MissingPermissions() []MissingPermission
}

// MissingPermission describes a denied permission for users.
type MissingPermission struct {
	Resource  string
	Namespace string // empty means all namespaces
	Impact    string // what does not work without it
	Rule      string // the RBAC rule that grants it
}
