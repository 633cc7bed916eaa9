import java.io.ByteArrayInputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublisher;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;

/** Calls each base address with the JDK's client as it comes: it offers HTTP/2 on every call. */
class Calls {
    static final HttpClient client = HttpClient.newBuilder().followRedirects(HttpClient.Redirect.NORMAL).build();

    interface Step {
        Object call() throws Exception;
    }

    static void step(String name, Step step) {
        try {
            System.out.println(name + ": " + step.call());
        } catch (Exception e) {
            System.out.println(name + ": " + e);
        }
    }

    static HttpResponse<String> send(String method, String url, BodyPublisher body) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(url)).method(method, body).timeout(Duration.ofSeconds(30)).build();
        return client.send(request, BodyHandlers.ofString());
    }

    public static void main(String[] bases) {
        for (String base : bases) {
            System.out.println("--");
            step("get", () -> send("GET", base + "/there", BodyPublishers.noBody()).body());
            step("post", () -> send("POST", base + "/count", BodyPublishers.ofString("hello")).body());
            step("stream", () -> send("POST", base + "/count", BodyPublishers.ofInputStream(() -> new ByteArrayInputStream(new byte[300_000]))).body());
            step("redirect", () -> send("GET", base + "/redirect", BodyPublishers.noBody()).body());
            step("after early answers", () -> {
                int kept = 0;
                for (int i = 0; i < 20; i++) {
                    int early = send("POST", base + "/early/401", BodyPublishers.ofByteArray(new byte[100_000])).statusCode();
                    int next = send("POST", base + "/count", BodyPublishers.ofString("x")).statusCode();
                    kept += early == 401 && next == 200 ? 1 : 0;
                }
                return kept;
            });
            step("large upload", () -> send("POST", base + "/early/413", BodyPublishers.ofByteArray(new byte[20_000_000])).statusCode());
        }
    }
}
