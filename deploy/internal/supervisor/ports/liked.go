package ports

// mostAbove is how far above a liked port a free one is looked for.
const mostAbove = 50

// Former is the use under which a Book keeps the port that a use had before it liked another one.
func Former(use string) string { return "former-" + use }

// chooseLiked gives wants the port that they like, or the next free one. No want takes the port that another likes.
func chooseLiked(wants []Want, book Book, usable func(int) bool, put func(Want, int)) {
	for above := range mostAbove + 1 {
		for _, w := range wants {
			if w.Liked > 0 && book[w.Process][w.Use] == 0 && usable(w.Liked+above) {
				put(w, w.Liked+above)
			}
		}
	}
}

// former is the port that a want had before it liked any. 0: it had none. A Book of that time lacks the use Former.
func former(w Want, before Book) int {
	if port, written := before[w.Process][Former(w.Use)]; written {
		return port
	}
	return before[w.Process][w.Use]
}

// keepFormer writes the Former port of each want that has one of its choice: 0 where there is none.
func keepFormer(wants []Want, book, before Book, usable func(int) bool, put func(Want, int)) {
	for _, w := range wants {
		if w.Liked > 0 && book[w.Process][w.Use] > 0 {
			port := former(w, before)
			if !usable(port) {
				port = 0
			}
			put(Want{Process: w.Process, Use: Former(w.Use)}, port)
		}
	}
}
