<?php // for PHP's built-in server
$body = file_get_contents('php://input');
setcookie('a', '1');
setcookie('b', '2');
header('Content-Type: text/plain');
if (str_starts_with($_SERVER['REQUEST_URI'], '/missing')) {
    http_response_code(404);
    exit("there is no such page\n");
}
echo $_SERVER['REQUEST_METHOD'], ' ', $_SERVER['REQUEST_URI'], ' ', strlen($body), ' ', crc32($body), "\n";
