package detect

// php starts Laravel's server, or PHP's own one.
func php(f folder) (*way, error) {
	switch {
	case f.has("artisan"):
		return &way{command: []string{"php", "artisan", "serve", "--port={port}"}, because: "artisan, Laravel"}, nil
	case f.has("index.php"):
		return &way{command: []string{"php", "-S", "127.0.0.1:{port}"}, because: "index.php"}, nil
	case f.has("public/index.php"):
		return &way{command: []string{"php", "-S", "127.0.0.1:{port}", "-t", "public"}, because: "public/index.php"}, nil
	}
	return nil, nil
}
