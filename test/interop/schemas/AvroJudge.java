// SPDX-License-Identifier: Apache-2.0
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.math.*;
import java.nio.ByteBuffer;
import java.time.*;
import java.time.format.DateTimeFormatter;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;

/**
 * Answers questions with Avro's own library. Each line of the input and of the output is JSON.
 *
 * <pre>
 * {"schema", "reader"}   whether the reader can read the schema's data
 * {"schema", "seed"}     a random value, as "binary" in base64 and as "json"
 * {"schema", "binary"}   that value as "json"
 * </pre>
 */
public class AvroJudge {
    static final ObjectMapper JSON = new ObjectMapper();
    static final long DAYS = 700_000;

    static byte[] bytes(Random random, int count) {
        byte[] data = new byte[count];
        random.nextBytes(data);
        return data;
    }

    static String text(Random random) {
        int[] codes = random.ints(random.nextInt(6), 0, 4).map(n -> new int[] {1, 34, 0xe9, 0x1f600}[n] + random.nextInt(60)).toArray();
        return new String(codes, 0, codes.length);
    }

    static long number(Random random, String logical) {
        return switch (logical) {
            case "date" -> random.nextLong(-DAYS, DAYS);
            case "time-millis" -> random.nextLong(86_400_000L);
            case "timestamp-micros" -> random.nextLong(-DAYS * 86_400_000_000L, DAYS * 86_400_000_000L);
            default -> random.nextLong() >> random.nextInt(64);
        };
    }

    static Object generate(Schema schema, Random random, int depth) {
        String logical = Objects.toString(schema.getProp("logicalType"));
        int count = depth > 4 ? 0 : random.nextInt(3);
        switch (schema.getType()) {
            case RECORD:
                GenericRecord record = new GenericData.Record(schema);
                schema.getFields().forEach(field -> record.put(field.pos(), generate(field.schema(), random, depth + 1)));
                return record;
            case MAP:
                Map<String, Object> map = new HashMap<>();
                for (int n = 0; n < count; n++) map.put(text(random), generate(schema.getValueType(), random, depth + 1));
                return map;
            case ARRAY:
                List<Object> list = new ArrayList<>();
                for (int n = 0; n < count; n++) list.add(generate(schema.getElementType(), random, depth + 1));
                return list;
            case UNION:
                return generate(schema.getTypes().get(depth > 4 ? 0 : random.nextInt(schema.getTypes().size())), random, depth + 1);
            case ENUM:
                return new GenericData.EnumSymbol(schema, schema.getEnumSymbols().get(random.nextInt(schema.getEnumSymbols().size())));
            case FIXED: return new GenericData.Fixed(schema, bytes(random, schema.getFixedSize()));
            case BYTES: return ByteBuffer.wrap(bytes(random, 1 + random.nextInt(12)));
            case STRING: return text(random);
            case INT: return (int) number(random, logical);
            case LONG: return number(random, logical);
            case FLOAT: return Float.intBitsToFloat(random.nextInt());
            case DOUBLE: return random.nextBoolean() ? Double.longBitsToDouble(random.nextLong()) : random.nextInt(100_000) / 100.0;
            case BOOLEAN: return random.nextBoolean();
            default: return null;
        }
    }

    static Object logical(Schema schema, Object value) {
        return switch (schema.getProp("logicalType")) {
            case "date" -> LocalDate.ofEpochDay((Integer) value).toString();
            case "time-millis" -> LocalTime.ofNanoOfDay((Integer) value * 1_000_000L).format(DateTimeFormatter.ofPattern("HH:mm:ss.SSS"));
            case "timestamp-micros" -> DateTimeFormatter.ofPattern("uuuu-MM-dd'T'HH:mm:ss.SSSSSS'Z'").withZone(ZoneOffset.UTC)
                .format(Instant.EPOCH.plus((Long) value, java.time.temporal.ChronoUnit.MICROS));
            default -> new Conversions.DecimalConversion().fromBytes((ByteBuffer) value, schema, schema.getLogicalType());
        };
    }

    /** Return the value in the form that docs/reference/schemas.md describes. */
    static Object plain(Schema schema, Object value) {
        Map<String, Object> map = new HashMap<>();
        if (schema.getLogicalType() != null) return logical(schema, value);
        switch (schema.getType()) {
            case RECORD:
                schema.getFields().forEach(field -> map.put(field.name(), plain(field.schema(), ((GenericRecord) value).get(field.pos()))));
                return map;
            case MAP:
                ((Map<?, ?>) value).forEach((key, item) -> map.put(key.toString(), plain(schema.getValueType(), item)));
                return map;
            case ARRAY: return ((List<?>) value).stream().map(item -> plain(schema.getElementType(), item)).toList();
            case UNION: return plain(schema.getTypes().get(GenericData.get().resolveUnion(schema, value)), value);
            case FIXED: return ((GenericFixed) value).bytes();
            case ENUM, STRING: return value.toString();
            default: return value;
        }
    }

    static Object answer(JsonNode question) throws IOException {
        Schema schema = new Schema.Parser().setValidateDefaults(false).parse(question.get("schema").toString());
        if (question.has("reader")) {
            Schema reader = new Schema.Parser().setValidateDefaults(false).parse(question.get("reader").toString());
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, schema).getType().name().equals("COMPATIBLE");
        }
        ByteArrayOutputStream output = new ByteArrayOutputStream();
        if (question.has("seed")) {
            Object value = generate(schema, new Random(question.get("seed").asLong()), 0);
            Encoder encoder = question.get("seed").asLong() % 2 == 0 ? EncoderFactory.get().binaryEncoder(output, null)
                : EncoderFactory.get().blockingBinaryEncoder(output, null); // It gives each block of an array its size.
            new GenericDatumWriter<>(schema).write(value, encoder);
            encoder.flush();
        } else {
            output.write(question.get("binary").binaryValue());
        }
        Object value = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().binaryDecoder(output.toByteArray(), null));
        return Map.of("binary", output.toByteArray(), "json", Collections.singletonList(plain(schema, value)));
    }

    public static void main(String[] arguments) throws IOException {
        PrintStream out = new PrintStream(System.out, false, "UTF-8");
        for (String line : new BufferedReader(new InputStreamReader(System.in, "UTF-8")).lines().toList()) {
            try {
                out.println(JSON.writeValueAsString(answer(JSON.readTree(line))));
            } catch (AvroRuntimeException error) {
                out.println("null");
            }
        }
        out.flush();
    }
}
