// SPDX-License-Identifier: Apache-2.0
package shim;

import java.net.InetAddress;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.regex.Pattern;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.utils.Utils;

/** Translates a broker's security plug-ins into users, passwords and superusers. */
final class Security {
    static final String ADMIN = "admin";
    private static final String ANONYMOUS = "ANONYMOUS";
    private static final Pattern JAAS_USER = Pattern.compile("\\buser_(\\S+)=\"(.*?)\"");

    static String password(String user) {
        return user + "-secret";
    }

    /** Returns whether the test has an authorizer or SASL. In Pyralog, one setting turns on both. */
    static boolean needsLogins(Node node) {
        return !node.setting("authorizer.class.name").isEmpty() || hasSasl(node);
    }

    /** Returns whether a client that has logged in needs no ACLs. */
    static boolean allowsEveryone(Node node) {
        return node.setting("allow.everyone.if.no.acl.found").equals("true")
            || hasSasl(node) && node.setting("authorizer.class.name").isEmpty();
    }

    private static boolean hasSasl(Node node) {
        return node.configuredProtocols().values().stream().anyMatch(protocol -> protocol.startsWith("SASL"));
    }

    /** Returns the user whom the test's principal builder sees on a PLAINTEXT listener, or null for an anonymous client. */
    static String relayUser(Node node, String listener) {
        String own = node.setting("listener.name." + listener.toLowerCase() + ".principal.builder.class");
        String builderClass = own.isEmpty() ? node.setting("principal.builder.class") : own;
        if (builderClass.isEmpty() || !needsLogins(node)) {
            return null;
        }
        try {
            var context = new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), listener);
            String user = Utils.newInstance(builderClass, KafkaPrincipalBuilder.class).build(context).getName();
            return user.equals(ANONYMOUS) ? null : user;
        } catch (ClassNotFoundException error) {
            throw new IllegalArgumentException(error);
        }
    }

    /** Returns the passwords of the relays' users, and of the users in the broker's JAAS configurations. */
    static Map<String, String> users(Node node) {
        Map<String, String> users = new TreeMap<>();
        for (Node.Listener listener : node.listeners()) {
            if (listener.relayUser() != null) {
                users.put(listener.relayUser(), password(listener.relayUser()));
            }
        }
        AppConfigurationEntry[] entries = hasSasl(node) ? Configuration.getConfiguration().getAppConfigurationEntry("KafkaServer") : null;
        for (AppConfigurationEntry entry : entries == null ? List.<AppConfigurationEntry>of() : List.of(entries)) {
            if (entry.getOptions().get("username") instanceof String broker) {
                users.put(broker, entry.getOptions().get("password").toString());
            }
            entry.getOptions().forEach((option, value) -> {
                if (option.startsWith("user_")) {
                    users.put(option.substring("user_".length()), value.toString());
                }
            });
        }
        for (Node.Listener listener : node.listeners()) {
            String jaas = node.setting("listener.name." + listener.name().toLowerCase() + ".plain.sasl.jaas.config");
            JAAS_USER.matcher(jaas).results().forEach(user -> users.put(user.group(1), user.group(2)));
        }
        return users;
    }

    static Set<String> superusers(Node node) {
        Set<String> superusers = new TreeSet<>(List.of(node.setting("super.users").replace("User:", "").split(";")));
        superusers.remove("");
        superusers.add(ADMIN);
        String authorizer = node.setting("authorizer.class.name");
        // The authorizers that tests bring along allow an anonymous client everything, and refuse a named one.
        if (!authorizer.endsWith(".StandardAuthorizer")) {
            superusers.add(ANONYMOUS);
        }
        return superusers;
    }
}
