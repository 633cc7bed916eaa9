package local

// ownedByCurrentUser always returns false, because no local stack runs on Windows.
func ownedByCurrentUser(string) bool { return false }
