// SPDX-License-Identifier: Apache-2.0
package shim;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.Message;

/** Kafka's tests count brokers from 0, and Pyralog from 1. This renumbering is the only change to requests and responses. */
public final class BrokerIds {
    static final int SHIFT = 1;

    private static final Set<ApiKeys> REQUESTS_WITH_IDS = Set.of(ApiKeys.CREATE_TOPICS, ApiKeys.CREATE_PARTITIONS,
        ApiKeys.ALTER_PARTITION_REASSIGNMENTS, ApiKeys.DESCRIBE_CONFIGS, ApiKeys.ALTER_CONFIGS, ApiKeys.INCREMENTAL_ALTER_CONFIGS,
        ApiKeys.UNREGISTER_BROKER, ApiKeys.API_VERSIONS);
    private static final Set<String> ID_FIELDS = Set.of("nodeId", "brokerId", "brokerIds", "leaderId", "controllerId", "replicaId",
        "replicas", "replicaNodes", "isrNodes", "offlineReplicas", "eligibleLeaderReplicas", "lastKnownElr", "addingReplicas",
        "removingReplicas", "preferredReadReplica");
    private static final Set<Object> BROKER_RESOURCES = Set.of(ConfigResource.Type.BROKER.id(), ConfigResource.Type.BROKER_LOGGER.id());
    /** The broker in a list of PARTITION:BROKER. */
    private static final Pattern REPLICA = Pattern.compile("(?<=:)\\d{1,9}");
    private static final ClassValue<List<Field>> FIELDS = new ClassValue<>() {
        @Override
        protected List<Field> computeValue(Class<?> type) {
            Field[] fields = type.getDeclaredFields();
            Field.setAccessible(fields, true);
            return Arrays.stream(fields).filter(field -> !Modifier.isStatic(field.getModifiers())).toList();
        }
    };

    /** Returns the request as the server must see it. A client may send the original again, so that stays unchanged. */
    public static ApiMessage toServer(ApiMessage request) throws ReflectiveOperationException {
        if (!REQUESTS_WITH_IDS.contains(ApiKeys.forId(request.apiKey()))) {
            return request;
        }
        ApiMessage copy = (ApiMessage) request.duplicate();
        shiftFields(copy, SHIFT);
        return copy;
    }

    public static void fromServer(ApiMessage response) throws ReflectiveOperationException {
        shiftFields(response, -SHIFT);
    }

    private static void shiftFields(Object message, int distance) throws ReflectiveOperationException {
        for (Field field : FIELDS.get(message.getClass())) {
            Object value = field.get(message);
            if (ID_FIELDS.contains(field.getName()) && value instanceof Integer id) {
                field.set(message, shift(id, distance));
            } else if (ID_FIELDS.contains(field.getName()) && value instanceof List<?> ids) {
                field.set(message, new ArrayList<>(ids.stream().map(id -> shift((Integer) id, distance)).toList()));
            } else if (field.getName().equals("resourceName") && value instanceof String name && namesBroker(message, name)) {
                field.set(message, String.valueOf(shift(Integer.parseInt(name), distance)));
            } else if (field.getName().equals("value") && value instanceof String list && listsThrottledReplicas(message)) {
                field.set(message, REPLICA.matcher(list).replaceAll(id -> String.valueOf(shift(Integer.parseInt(id.group()), distance))));
            } else {
                shiftNested(value, distance);
            }
        }
    }

    private static void shiftNested(Object value, int distance) throws ReflectiveOperationException {
        if (value instanceof Message) {
            shiftFields(value, distance);
        } else if (value instanceof List<?> items) {
            for (Object item : items) {
                shiftNested(item, distance);
            }
        } else if (value instanceof Collection<?> items) {
            shiftKeyed(items, distance);
        }
    }

    /** The items of Kafka's hashed collections must be removed before their keys change. */
    private static <T> void shiftKeyed(Collection<T> collection, int distance) throws ReflectiveOperationException {
        List<T> items = new ArrayList<>(collection);
        collection.removeIf(item -> true);
        shiftNested(items, distance);
        collection.addAll(items);
    }

    private static boolean namesBroker(Object resource, String name) throws ReflectiveOperationException {
        return name.matches("\\d{1,9}") && resource.getClass().getName().contains("Config")
            && BROKER_RESOURCES.contains(resource.getClass().getMethod("resourceType").invoke(resource));
    }

    private static boolean listsThrottledReplicas(Object setting) throws ReflectiveOperationException {
        return setting.getClass().getName().contains("Config")
            && setting.getClass().getMethod("name").invoke(setting).toString().endsWith(".throttled.replicas");
    }

    /** A negative id means "none". So does the 0 in a field that the server has not filled in. */
    private static int shift(int id, int distance) {
        return id < 0 || id + distance < 0 ? id : id + distance;
    }
}
