package detect

// detectPHP starts Laravel's server, or PHP's built-in one.
func detectPHP(f project) (*startCommand, error) {
	switch {
	case f.hasFile("artisan"):
		return &startCommand{argv: []string{"php", "artisan", "serve", "--port={port}"}, evidence: "artisan, Laravel"}, nil
	case f.hasFile("index.php"):
		return &startCommand{argv: []string{"php", "-S", "127.0.0.1:{port}"}, evidence: "index.php"}, nil
	case f.hasFile("public/index.php"):
		return &startCommand{
			argv: []string{"php", "-S", "127.0.0.1:{port}", "-t", "public"}, evidence: "public/index.php",
		}, nil
	}
	return nil, nil
}
