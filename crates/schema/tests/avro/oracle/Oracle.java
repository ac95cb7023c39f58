import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.math.*;
import java.nio.ByteBuffer;
import java.time.*;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;

/**
 * Adds columns to each line of an import and two schemas: how Java prints either schema, whether
 * the second reads the first and the first the second, and a value of the first in hexadecimal and
 * as Highwater's JSON with all unions wrapped. A column that has no answer is empty.
 */
public class Oracle {
    static final Random RANDOM = new Random(1);

    /** The same value for Avro's writer and for Jackson. */
    record Sample(Object avro, Object json) {
        Sample(Object both) {
            this(both, both);
        }
    }

    record Parsed(Schema schema, String text) {}

    public static void main(String[] arguments) throws IOException {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] texts = line.split("\t");
            Parsed first = parse(texts[0], texts[1]), second = parse(texts[0], texts[2]);
            System.out.println(String.join("\t", line, first.text, second.text,
                    reads(second.schema, first.schema), reads(first.schema, second.schema),
                    data(first.schema)));
        }
    }

    @SuppressWarnings("deprecation")
    static Parsed parse(String imported, String text) {
        try {
            var parser = new Schema.Parser().setValidateDefaults(false);
            if (!imported.isEmpty()) parser.parse(imported);
            var known = parser.getTypes().values();
            Schema schema = parser.parse(text);
            return new Parsed(schema, schema.toString(known, false));
        } catch (RuntimeException refused) {
            return new Parsed(null, "");
        }
    }

    static String reads(Schema reader, Schema writer) {
        if (reader == null || writer == null) return "";
        try {
            var check = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer);
            return String.valueOf(check.getResult().getIncompatibilities().isEmpty());
        } catch (AvroRuntimeException ambiguousAlias) {
            return "false";
        }
    }

    static String data(Schema schema) throws IOException {
        if (schema == null) return "\t";
        try {
            Sample sample = sample(schema, 0);
            var bytes = new ByteArrayOutputStream();
            var encoder = EncoderFactory.get().directBinaryEncoder(bytes, null);
            new GenericDatumWriter<>(schema).write(sample.avro, encoder);
            String json = new ObjectMapper().writeValueAsString(sample.json);
            return HexFormat.of().formatHex(bytes.toByteArray()) + "\t" + json;
        } catch (NoSuchElementException endless) {
            return "\t";
        }
    }

    static Sample sample(Schema schema, int depth) {
        if (depth > 8) throw new NoSuchElementException();
        if (schema.getLogicalType() != null) return logical(schema);
        return switch (schema.getType()) {
            case NULL -> new Sample(null);
            case BOOLEAN -> new Sample(RANDOM.nextBoolean());
            case INT -> new Sample(RANDOM.nextInt() >> RANDOM.nextInt(32));
            case LONG -> new Sample(RANDOM.nextLong() >> RANDOM.nextInt(64));
            case FLOAT -> new Sample(pick(List.of(0.1f, -0f, Float.NaN, RANDOM.nextFloat())));
            case DOUBLE ->
                new Sample(pick(List.of(0.1, 3.0, -1 / 0.0, RANDOM.nextDouble() / 1e99)));
            case STRING -> new Sample(pick(List.of("", "P", "NaN", "AAAA", "1", "é\n\"")));
            case BYTES, FIXED -> {
                boolean isFixed = schema.getType() == Schema.Type.FIXED;
                byte[] bytes = new byte[isFixed ? schema.getFixedSize() : RANDOM.nextInt(4)];
                RANDOM.nextBytes(bytes);
                yield new Sample(
                        isFixed ? new GenericData.Fixed(schema, bytes) : ByteBuffer.wrap(bytes),
                        Base64.getEncoder().encodeToString(bytes));
            }
            case ENUM -> {
                String symbol = pick(schema.getEnumSymbols());
                yield new Sample(new GenericData.EnumSymbol(schema, symbol), symbol);
            }
            case UNION -> {
                Schema branch = pick(schema.getTypes());
                Sample inner = sample(branch, depth + 1);
                if (inner.avro == null) yield inner;
                yield new Sample(inner.avro, Map.of(branch.getFullName(), inner.json));
            }
            default -> container(schema, depth + 1);
        };
    }

    static Sample container(Schema schema, int depth) {
        Map<String, Object> avro = new LinkedHashMap<>(), json = new LinkedHashMap<>();
        if (schema.getType() == Schema.Type.RECORD) {
            var record = new GenericData.Record(schema);
            for (var field : schema.getFields()) {
                Sample value = sample(field.schema(), depth);
                record.put(field.pos(), value.avro);
                json.put(field.name(), value.json);
            }
            return new Sample(record, json);
        }
        boolean isMap = schema.getType() == Schema.Type.MAP;
        for (int left = RANDOM.nextInt(3); left > 0; left--) {
            String key = pick(List.of("f", "g", "int", "map", "null", "string"));
            Sample value = sample(isMap ? schema.getValueType() : schema.getElementType(), depth);
            avro.put(key, value.avro);
            json.put(key, value.json);
        }
        return isMap ? new Sample(avro, json) : new Sample(avro.values(), json.values());
    }

    static Sample logical(Schema schema) {
        LogicalType type = schema.getLogicalType();
        if (type instanceof LogicalTypes.Decimal decimal) {
            var digits = new BigInteger(RANDOM.nextInt(3 * decimal.getPrecision() + 1), RANDOM);
            var number = new BigDecimal(pick(List.of(digits, digits.negate())), decimal.getScale());
            var conversion = new Conversions.DecimalConversion();
            return new Sample(Conversions.convertToRawType(number, schema, type, conversion),
                    number.toPlainString());
        }
        int small = RANDOM.nextInt(-700_000, 2_900_000), ofDay = RANDOM.nextInt(86_400_000);
        long large = RANDOM.nextLong() >> 18;
        return switch (type.getName()) {
            case "date" -> new Sample(small, LocalDate.ofEpochDay(small).toString());
            case "time-millis" ->
                new Sample(ofDay, LocalTime.ofNanoOfDay(ofDay * 1_000_000L).toString());
            case "timestamp-micros" ->
                new Sample(large, Instant.EPOCH.plusNanos(large * 1000) + "");
            case "local-timestamp-millis" ->
                new Sample(large, Instant.ofEpochMilli(large).toString().replace("Z", ""));
            default -> new Sample(new UUID(large, small).toString());
        };
    }

    static <T> T pick(List<T> choices) {
        if (choices.isEmpty()) throw new NoSuchElementException();
        return choices.get(RANDOM.nextInt(choices.size()));
    }
}
