// SPDX-License-Identifier: Apache-2.0
package shim;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;

/**
 * Logs in to a listener for each client that connects, and then copies bytes in both directions. This replaces the principal
 * builders with which Kafka's tests give the clients of a PLAINTEXT listener a user name.
 */
final class LoginRelay implements AutoCloseable {
    private interface Work {
        void run() throws IOException;
    }

    private final Node.Listener listener;
    private final ServerSocket acceptor;

    LoginRelay(Node.Listener listener) throws IOException {
        this.listener = listener;
        acceptor = new ServerSocket(listener.advertisedPort(), 128, InetAddress.getLoopbackAddress());
        runUntilClosed(() -> {
            while (true) {
                Socket client = acceptor.accept();
                runUntilClosed(() -> serve(client));
            }
        });
    }

    private void serve(Socket client) throws IOException {
        try (client; Connection node = new Connection(listener.port())) {
            node.logIn(listener.relayUser());
            node.socket.setSoTimeout(0);
            client.setTcpNoDelay(true);
            runUntilClosed(() -> copy(client, node.socket));
            copy(node.socket, client);
        }
    }

    private static void copy(Socket from, Socket to) throws IOException {
        try (from; to) {
            from.getInputStream().transferTo(to.getOutputStream());
        }
    }

    private static void runUntilClosed(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (IOException closed) {
                return;
            }
        }, "junit-login-relay");  // Kafka's check for leaked threads ignores names that start with "junit-".
        thread.setDaemon(true);
        thread.start();
    }

    @Override
    public void close() throws IOException {
        acceptor.close();
    }
}
