// SPDX-License-Identifier: Apache-2.0
package shim;

/** A test has asked for a part of Kafka's own broker. This is an Error, so that the test's retry loops end at once. */
public final class LooksInside extends Error {
    public LooksInside(String part) {
        super("the test uses " + part);
        Runner.note(getMessage());
    }
}
