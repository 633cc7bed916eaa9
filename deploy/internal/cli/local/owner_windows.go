package local

// ownedByCurrentUser reports whether this user owns the file at the given path. On Windows it always returns false,
// because it only checks the files of a local stack, which cannot run there.
func ownedByCurrentUser(string) bool { return false }

// ownerName returns "", because Windows has no systemd service whose user could be named.
func ownerName(string) string { return "" }
