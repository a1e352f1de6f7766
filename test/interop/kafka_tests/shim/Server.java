// SPDX-License-Identifier: Apache-2.0
package shim;

import java.util.Map;

/** The implementation of the nodes of one cluster: Pyralog, or Apache Kafka as a check of the shim. */
interface Server extends AutoCloseable {
    /** Launches a node, without waiting for it. Closing the result stops the node. */
    AutoCloseable launch(Node node) throws Exception;

    /** Completes the setup, once all nodes have found each other for the first time. The users map to their passwords. */
    void prepare(Map<String, String> users) throws Exception;

    /** Returns the port for clients that set bootstrap.controllers. */
    int controllerPort();
}
