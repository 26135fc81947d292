import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Copies one topic to others exactly once. Arguments: the broker, then Flink's settings as NAME=VALUE. The setting
 * copy.from names the input, and copy.to the outputs, separated by commas.
 */
public class Copy {
    public static void main(String[] args) throws Exception {
        Configuration config = new Configuration();
        for (int i = 1; i < args.length; i++) {
            String[] setting = args[i].split("=", 2);
            config.setString(setting[0], setting[1]);
        }
        int parallelism = Integer.parseInt(config.getString("parallelism.default", "1"));
        StreamExecutionEnvironment env = StreamExecutionEnvironment.createLocalEnvironment(parallelism, config);
        KafkaSource<String> source = KafkaSource.<String>builder()
            .setBootstrapServers(args[0])
            .setTopics(config.getString("copy.from", "source"))
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        DataStream<String> values = env.fromSource(source, WatermarkStrategy.noWatermarks(), "source").uid("source");
        for (String topic : config.getString("copy.to", "classic,object-first").split(",")) {
            values.sinkTo(KafkaSink.<String>builder()
                .setBootstrapServers(args[0])
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(topic)
                .setProperty("transaction.timeout.ms", "900000")
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                    .setTopic(topic)
                    .setValueSerializationSchema(new SimpleStringSchema())
                    .build())
                .build()).uid(topic);
        }
        try {
            env.execute();
        } catch (Exception e) {
            e.printStackTrace();
            Runtime.getRuntime().halt(1); // a producer's thread may never end
        }
    }
}
