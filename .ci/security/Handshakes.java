import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.Principal;
import java.security.PrivateKey;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509KeyManager;

/**
 * Prints whether Java's TLS, set up as in Kafka, completes each handshake. A line of input has the host name, and then for the
 * client and for the server a file with its key and chain, and a file with the certificates that it trusts.
 */
public class Handshakes {
    /** Shows its chain whichever authorities the peer asks for, so that the peer's verifier decides. */
    record Identity(PrivateKey key, X509Certificate[] chain) implements X509KeyManager {
        public String[] getClientAliases(String type, Principal[] issuers) { return null; }
        public String[] getServerAliases(String type, Principal[] issuers) { return null; }
        public String chooseClientAlias(String[] types, Principal[] issuers, Socket socket) { return "own"; }
        public String chooseServerAlias(String type, Principal[] issuers, Socket socket) { return "own"; }
        public X509Certificate[] getCertificateChain(String alias) { return chain; }
        public PrivateKey getPrivateKey(String alias) { return key; }
    }

    static X509Certificate[] certificates(String pem) throws CertificateException {
        var bytes = new ByteArrayInputStream(pem.substring(pem.indexOf("-----BEGIN CERTIFICATE")).getBytes());
        return CertificateFactory.getInstance("X.509").generateCertificates(bytes).toArray(X509Certificate[]::new);
    }

    static SSLContext context(String shown, String trusted) throws GeneralSecurityException, IOException {
        String pem = Files.readString(Path.of(shown));
        var chain = certificates(pem);
        var encoded = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.split("-----")[2]));
        var key = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm()).generatePrivate(encoded);
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        for (var certificate : certificates(Files.readString(Path.of(trusted)))) {
            store.setCertificateEntry("entry-" + store.size(), certificate);
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(new KeyManager[] {new Identity(key, chain)}, trust.getTrustManagers(), null);
        return context;
    }

    /** Returns the error, or an empty text. */
    static String greet(SSLSocket socket) {
        try {
            socket.getOutputStream().write(1);
            return socket.getInputStream().read() == 1 ? "" : "closed";
        } catch (IOException error) {
            return error.toString();
        }
    }

    static String handshake(String host, SSLContext ofClient, SSLContext ofServer) throws IOException {
        var loopback = InetAddress.getLoopbackAddress();
        try (var listener = new ServerSocket(0, 1, loopback);
             var client = (SSLSocket) ofClient.getSocketFactory().createSocket(new Socket(loopback, listener.getLocalPort()), host, 0, true);
             var server = (SSLSocket) ofServer.getSocketFactory().createSocket(listener.accept(), null, true)) {
            var parameters = client.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("https");
            client.setSSLParameters(parameters);
            server.setNeedClientAuth(true);
            var atServer = CompletableFuture.supplyAsync(() -> greet(server));
            return (greet(client) + " " + atServer.join()).strip();
        }
    }

    public static void main(String[] arguments) throws Exception {
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String[] words = lines.nextLine().split(" ");
            String error;
            try {
                error = handshake(words[0], context(words[1], words[2]), context(words[3], words[4]));
            } catch (CertificateException malformed) {
                error = malformed.toString();
            }
            System.out.println(error.isEmpty() ? "accepted" : error.replace('\n', ' '));
        }
    }
}
